"""Commands about the nodes: reached, started, drained, updated."""

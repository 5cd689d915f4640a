from tests.unit.stacks.backup_node import agent, node

__all__ = ["agent", "node"]

"""Text from a user's files stays text in the pull request comment, as a Markdown parser reads it."""

import pytest
from markdown_it import MarkdownIt

from proxmox_swarm.plan.model import Change, Field, Impact, Plan
from proxmox_swarm.plan.render import as_markdown

TEXTS = [
    "# x",
    "### x",
    "#",
    "- x",
    "+ x",
    "* x",
    "1. x",
    "12) x",
    "---",
    "===",
    "> x",
    "```",
    "~~~",
    "    x",
    "a\n# x",
]
TEXTS += ["[a]: http://b", "![a](b)", "<b>x</b>", "a | b", "**x**", "\\", "$x$"]


def structure(text):
    change = Change(Impact.CHANGE, text, (text,), text, (Field(text, text, text),))
    comment = as_markdown(Plan("prod", (change,), (text,), (text,)))
    tokens = MarkdownIt("commonmark").enable(["table", "strikethrough"]).parse(comment)
    return [(token.type, [child.type for child in token.children or ()]) for token in tokens]


@pytest.mark.parametrize("text", TEXTS)
def test_user_text_adds_no_markdown_element(text):
    assert structure(text) == structure("word")

"""Render a plan as text, Markdown or JSON."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import asdict

from proxmox_swarm.common.plural import counted, form
from proxmox_swarm.common.text import printable
from proxmox_swarm.plan.model import Change, Field, Impact, Plan

#: The maximum length of a comment. GitHub accepts 65,536 characters; GitLab and Forgejo accept more.
LIMIT = 65_536
#: Characters reserved for the note about omitted entries.
RESERVE = 300
#: The headline's verb for each impact, in singular and plural.
VERBS = {
    Impact.DATA: ("loses data", "lose data"),
    Impact.DOWN: ("goes down", "go down"),
    Impact.RESTART: ("restarts", "restart"),
    Impact.CHANGE: ("changes in place", "change in place"),
    Impact.NEW: ("is new", "are new"),
}
#: The headline's verbs for objects that are no longer declared. No service is affected, but they do not change in place.
ENDINGS = {"removed": ("is removed", "are removed"), "left behind": ("is left behind", "are left behind")}
#: The kinds that the headline counts by name. Other kinds count as resources, and a change without names as the swarm.
COUNTED = {"node", "service", "volume", "path", "network", "secret", "config", "image"}
SWARM = "the swarm"
#: The text for a value that is absent before or after the change.
ABSENT = "(not set)"
MARKS = {
    Impact.DATA: "🟥 data",
    Impact.DOWN: "🟧 down",
    Impact.RESTART: "🟨 restart",
    Impact.CHANGE: "change",
    Impact.NEW: "new",
}
#: An invisible character. After @ or #, it prevents a mention, an issue reference or a tag.
JOINER = "\u2060"
#: The start of the first line of a plan or preview that was made without the state.
NO_STATE = "made without the state, so changes and deletions are not shown"
#: The start of a description that would read as if the change were already made.
_PARTICIPLE = re.compile(
    r"(no longer )?((?:re)?created|removed|deleted|restarted|stopped|moved|changed|applied|renamed|protected|left behind"
    r"|(?:re)?built|restored|taken over)\b"
)


def headline(plan: Plan) -> str:
    """Return a one-line summary of the plan."""
    if plan.not_refreshed:
        return f"not refreshed ({plan.not_refreshed}), so manual changes are not shown; {_outcome(plan)}"
    return f"{NO_STATE}; {_outcome(plan)}" if plan.without_state else _outcome(plan)


def _outcome(plan: Plan) -> str:
    if plan.refused:
        return "refused: `up` would not start"
    by_verb: dict[tuple[str, str], list[Change]] = defaultdict(list)
    for change in sorted(plan.changes, key=lambda change: (change.impact, _verb(change) == VERBS[change.impact])):
        by_verb[_verb(change)].append(change)
    return "; ".join(_clause(verb, changes) for verb, changes in by_verb.items()) or "no change"


def _verb(change: Change) -> tuple[str, str]:
    found = _PARTICIPLE.match(change.words) if change.impact is Impact.CHANGE and change.kind != "node" else None
    return ENDINGS.get(found[0] if found else "", VERBS[change.impact])


def _clause(verb: tuple[str, str], changes: Sequence[Change]) -> str:
    """Summarize the changes that share a verb, such as "1 node and 2 services restart"."""
    names: dict[str, set[object]] = defaultdict(set)
    for change in changes:
        noun = change.kind if change.kind in COUNTED else "resource" if change.names else SWARM
        names[noun].update((change.kind, name) for name in change.names)
    counts = {noun: max(len(found), 1) for noun, found in names.items()}
    *others, last = (noun if noun == SWARM else counted(count, noun) for noun, count in counts.items())
    subject = f"{', '.join(others)} and {last}" if others else last
    return f"{subject} {verb[sum(counts.values()) > 1]}"


def as_data(plan: Plan) -> dict[str, object]:
    """Return a plan as JSON data, with each ``impact`` as a lowercase name."""
    changes = [{**asdict(change), "impact": change.impact.name.lower()} for change in plan.changes]
    return {"headline": headline(plan), **asdict(plan), "changes": changes}


def as_json(plan: Plan) -> str:
    """Render a plan as JSON."""
    return json.dumps(as_data(plan), indent=2, ensure_ascii=False)


def as_text(plan: Plan) -> str:
    """Render a plan for a terminal or a log."""
    lines = [f"{plan.stack}: {headline(plan)}"]
    lines += [f"refused   {_line(text)}" for text in plan.refused]
    for change in plan.changes:
        subject = _line(f"{change.kind} {', '.join(change.names)}")
        lines.append(f"{change.impact.name.lower():<9} {subject}: {_line(_in_future_tense(change.words))}")
        lines += [f"{'':<11} {_line(field.path)}: {_value(field.old)} → {_value(field.new)}" for field in change.fields]
    lines += [f"warning   {_line(text)}" for text in plan.warnings]
    return "\n".join(lines)


def as_markdown(plan: Plan, limit: int = LIMIT) -> str:
    """Render a plan as a pull request comment of at most ``limit`` characters, with the details collapsed."""
    text = f"### Stack {_code(plan.stack)}: {headline(plan)}\n"
    omitted = 0
    for block in _blocks(plan):
        if len(text) + len(block) > limit - RESERVE:
            omitted += 1
        else:
            text += block
    if omitted:
        command = _code(f"proxmox-swarm plan --stack {plan.stack}")
        entries = f"{counted(omitted, 'more entry', 'more entries')} {form(omitted, 'does', 'do')}"
        text += f"\n{entries} not fit into this comment. Run {command} to see the whole plan.\n"
    return text


def _blocks(plan: Plan) -> Iterator[str]:
    """Yield the Markdown blocks that are omitted if the comment is too long, the most important first."""
    yield from (f"\n> [!CAUTION]\n> {plain(text)}\n" for text in plan.refused)
    if plan.changes:
        yield "\n| | what | what happens |\n|---|---|---|\n"
    yield from (
        f"| {MARKS[change.impact]} | {_subject(change)} | {plain(_in_future_tense(change.words))} |\n"
        for change in plan.changes
    )
    yield from (f"\n> {plain(text)}\n" for text in plan.warnings)
    for change in plan.changes:
        if change.fields:
            fields = "".join(f"- {_field(field)}\n" for field in change.fields)
            yield f"\n<details><summary>{_summary(change)}</summary>\n\n{fields}\n</details>\n"


def _subject(change: Change) -> str:
    """Format a change's kind and names for a table cell. A bar ends a cell even in inline code, so it is escaped."""
    names = ", ".join(map(_code, change.names)).replace("|", "\\|")
    return f"{plain(change.kind)} {names}".strip()


def _summary(change: Change) -> str:
    """Format the summary line of a change's details. It is escaped as HTML, because Markdown does not apply there."""
    names = ", ".join(change.names[:3]) + (f" and {len(change.names) - 3} more" if len(change.names) > 3 else "")
    return f"{counted(change.fields, 'value')} of {_html(_line(f'{change.kind} {names}'))}"


def _field(field: Field) -> str:
    old, new = (ABSENT if value is None else _code(value) for value in (field.old, field.new))
    return f"{_code(field.path)}: {old} → {new}"


def _in_future_tense(description: str) -> str:
    """Turn a description such as "created" into "will be created". JSON keeps the short form, which scripts match."""
    found = _PARTICIPLE.match(description)
    return f"will {found[1] or ''}be {description[found.start(2) :]}" if found else description


def _code(text: str) -> str:
    """Format text as inline code."""
    text = _line(text)
    fence = "`" * (max((len(run) for run in re.findall("`+", text)), default=0) + 1)
    space = " " if "`" in text else ""
    return f"{fence}{space}{text or ' '}{space}{fence}"


def plain(text: str) -> str:
    """Escape Markdown, HTML and mentions."""
    text = re.sub(r"([\\`*_\[\]~|$])", r"\\\1", _html(_line(text)))
    # At the start of a line, these characters would begin a heading, a list or a rule.
    return re.sub(r"^(\d+(?=[.)])|(?=[-+=#]))", r"\1\\", text)


def _html(text: str) -> str:
    text = re.sub(r"([@#])(?=\w)", rf"\1{JOINER}", text)
    return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")


def _value(value: str | None) -> str:
    return ABSENT if value is None else _line(value)


def _line(text: str) -> str:
    """Join text into one line without terminal control characters."""
    return printable(" ".join(text.split()))

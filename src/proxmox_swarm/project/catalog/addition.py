"""Plan the files and settings that a project needs for Docker stacks from the catalog. This module writes nothing."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from proxmox_swarm.common import hints, shipped
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import counted
from proxmox_swarm.compose import env_files
from proxmox_swarm.compose.shipped.stacks import copied_in
from proxmox_swarm.project.catalog import files, own_folder
from proxmox_swarm.project.catalog.needs import Needs, Node, Secret, shipped_stacks
from proxmox_swarm.settings import Settings
from proxmox_swarm.settings.derive import STORAGE
from proxmox_swarm.settings.edit import Keys
from proxmox_swarm.settings.errors import did_you_mean

_VARIABLE = re.compile(r"(?<!\$)\$\{?(\w+)")
_MORE = re.compile(r"\b(include|extends|env_file):")


@dataclass(frozen=True)
class Question:
    """A value that the user must provide: a variable, or a ``secret``."""

    name: str
    text: str
    choices: tuple[str, ...] = ()
    secret: Secret | None = None
    #: Returns the reason why a shipped stack cannot use an answer, or "".
    check: Callable[[str], str] = field(default=lambda _: "", compare=False)

    def __str__(self) -> str:
        return self.text + (f" ({', '.join(self.choices)})" if self.choices else "")

    def objection(self, answer: str) -> str:
        """Return the reason why an answer is invalid, or "" if it is valid."""
        if not answer:
            return "the value is empty"
        if self.choices and answer not in self.choices:
            return f"{answer!r} is not one of {', '.join(self.choices)}"
        if self.secret and len(answer) < self.secret.min_length:
            return f"the value must have at least {counted(self.secret.min_length, 'character')}"
        return self.check(answer)


@dataclass(frozen=True)
class Answers:
    """The values from the command line, and a function that prompts for other values if there is a terminal."""

    env: Mapping[str, str] = field(default_factory=dict)
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)
    ask: Callable[[Question], str] | None = None
    data_folders: Sequence[str] = ()


class Incomplete(CommandError):
    """Values are missing or invalid. ``missing`` lists the names of the missing values."""

    def __init__(self, missing: Sequence[Question], errors: Sequence[str]) -> None:
        self.missing = [question.name for question in missing]
        options = (f"--secret {q.name}=FILE  {q}" if q.secret else f"--env {q.name}=VALUE  {q}" for q in missing)
        instruction = (
            "Correct or add the following, and try again"
            if errors
            else "Add these options, or run the command in a terminal"
        )
        super().__init__(f"nothing was added. {instruction}:" + "".join(f"\n  {line}" for line in (*errors, *options)))


@dataclass
class Addition:
    """The files, settings and secrets to add to a project."""

    #: The stacks that get files or settings, each after the stacks that it requires.
    stacks: list[str] = field(default_factory=list)
    #: The entries of ``stacks`` that come from the catalog, and not from the user.
    shipped: list[str] = field(default_factory=list)
    #: The catalog files to copy, and the user's files that are kept instead of a copy. Both are relative to ``stacks/``.
    files: list[Path] = field(default_factory=list)
    kept: list[Path] = field(default_factory=list)
    settings: dict[Keys, object] = field(default_factory=dict)
    #: Values to encrypt.
    secrets: dict[str, str] = field(default_factory=dict, repr=False)


def addition(project: Path, settings: Settings, names: Sequence[str], answers: Answers) -> Addition:
    """Plan the addition of the stacks and their dependencies. Raises CommandError, or Incomplete for missing values."""
    return _Planner(project, settings, answers).plan(names)


class _Planner:
    def __init__(self, project: Path, settings: Settings, answers: Answers) -> None:
        self._project, self._settings, self._answers = project, settings, answers
        self._shipped = shipped_stacks()
        self._result = Addition()
        self._labels = {name: dict(node.labels) for name, node in settings.nodes.items()}
        self._env = dict(answers.env)
        self._missing: dict[str, Question] = {}
        self._errors: list[str] = []
        #: The stack whose questions are being asked.
        self._current = ""

    def plan(self, names: Sequence[str]) -> Addition:
        stacks: dict[str, Needs] = {}
        for name in names:
            self._collect(name, stacks)
        variables = {name: self._variables(name, needs) for name, needs in stacks.items()}
        self._check_options(stacks, variables)
        for name, needs in stacks.items():
            if not self._is_complete(name):
                self._current = name
                self._result.stacks.append(name)
                self._result.shipped += [name] if needs.summary else []
                self._add_files(name, needs)
                self._add_settings(name, needs, variables[name])
        if self._missing or self._errors:
            raise Incomplete(list(self._missing.values()), list(dict.fromkeys(self._errors)))
        return self._result

    def _compose_file(self, name: str) -> Path:
        declared = self._settings.stacks.get(name)
        return (
            self._project / declared.file if declared else own_folder.compose_files(self._project / "stacks" / name)[0]
        )

    def _variables(self, name: str, needs: Needs) -> set[str]:
        """Return the variables that a stack may use. With further files, which are not read here, that is any."""
        text = self._text(name)
        has_more = own_folder.settings_for(self._project, name).keys() & {"files", "envFile"} or _MORE.search(text)
        return {*_VARIABLE.findall(text), *(self._env if has_more and not needs.summary else ())}

    def _is_complete(self, name: str) -> bool:
        """Return whether a stack is declared and has its Compose file. It is not changed: a new value could move its data."""
        return name in self._settings.stacks and self._compose_file(name).exists()

    def _collect(self, name: str, stacks: dict[str, Needs]) -> None:
        file = self._compose_file(name)
        if not re.fullmatch(r"\w[\w.-]*", name) or not (name in self._shipped or file.exists()):
            raise CommandError(
                f"{name!r} is not a shipped stack, and neither stacks/{name}/{files.COMPOSE} nor a docker-compose.yml "
                "in that folder exists. "
                + (did_you_mean(name, self._shipped) or "`proxmox-swarm stacks add` lists the shipped stacks")
            )
        if not file.exists() and file != self._project / "stacks" / name / files.COMPOSE:
            raise CommandError(
                f"stack {name} is declared with {file}, which does not exist. Correct or remove that path"
            )
        needs = self._shipped.get(name, Needs())
        text = self._text(name)
        if not all(word in text for word in (*needs.secrets, *needs.overlays)):
            needs = Needs()  # this is the user's own stack, with the same name as a shipped stack
        for other in () if self._is_complete(name) else needs.after:
            self._collect(other, stacks)
        stacks[name] = needs

    def _text(self, name: str) -> str:
        """Return the text of a stack's Compose file, from the project if it exists there, otherwise from the catalog."""
        file = self._compose_file(name)
        file = file if file.exists() else shipped.folder("stacks") / name / files.COMPOSE
        try:
            return file.read_text(errors="replace")
        except OSError as error:
            raise CommandError(f"{file} cannot be read: {error.strerror}") from None

    def _check_options(self, stacks: Mapping[str, Needs], variables: Mapping[str, set[str]]) -> None:
        """Record an error for each option that is unused or would replace a value. This runs before any prompt."""
        used_variables = {variable for name, needs in stacks.items() for variable in (*variables[name], *needs.nodes)}
        secrets = {secret for needs in stacks.values() for secret in needs.secrets}
        for option, given, accepted in (("env", self._env, used_variables), ("secret", self._answers.secrets, secrets)):
            for name in sorted(given.keys() - accepted):
                hint = did_you_mean(name, accepted) or f"Accepted names: {', '.join(sorted(accepted)) or 'none'}"
                self._errors.append(f"--{option} {name}: not used by {', '.join(stacks)}. {hint}")
        for name in stacks:
            for variable in sorted(self._env.keys() & variables[name]):
                if objection := self._objection(name, variable, self._env, fields=False):
                    self._errors.append(f"--env {variable}: {objection}")
        for name in sorted(stacks.keys() & self._settings.stacks.keys()):
            env = self._settings.stacks[name].env
            for variable in sorted(self._env.keys() & variables[name]):
                if env.get(variable) != self._env[variable] and (variable in env or self._is_complete(name)):
                    self._errors.append(
                        f"--env {variable}: stack {name} is already declared, with a different value. "
                        f"Change stacks.{name}.env in {self._settings.source}"
                    )
        for name in sorted((self._answers.secrets.keys() & secrets) - self._settings.secrets.keys()):
            if all(self._is_complete(stack) for stack, needs in stacks.items() if name in needs.secrets):
                command = hints.command(self._settings.stack, "secret", "set", name)
                self._errors.append(f"--secret {name}: the stack that uses it is already declared. Run `{command}`")

    def _objection(self, stack: str, variable: str, values: Mapping[str, str], *, fields: bool = True) -> str:
        """Return why a shipped stack cannot use a value, or "". Without ``fields``, the Compose reader judges those."""
        for copy in copied_in(self._text(stack)).values():
            kind, why = copy.kind(variable, values), copy.objection(variable, values)
            if why and (fields or not kind.is_field):
                return kind.problem(why).line("")
        return ""

    def _add_files(self, name: str, needs: Needs) -> None:
        if self._compose_file(name).exists():
            if needs.summary:
                self._keep(Path(name, files.COMPOSE))
            return
        for file in files.of_stack(name, needs.files):
            if os.path.lexists(self._project / "stacks" / file):
                self._keep(file)
            elif file not in self._result.files:
                self._result.files.append(file)

    def _keep(self, file: Path) -> None:
        own, original = self._project / "stacks" / file, shipped.folder("stacks") / file
        same = own.is_file() and own.read_bytes() in (files.content(file), original.read_bytes())
        if not same and file not in self._result.kept:
            self._result.kept.append(file)

    def _add_settings(self, name: str, needs: Needs, variables: set[str]) -> None:
        changes, declared = self._result.settings, self._settings.stacks.get(name)
        present = dict(declared.env) if declared else {}
        in_files = {
            n for file in (declared.env_file if declared else ()) for n in env_files.names_in(self._project / file)
        }
        values = {**self._env, **present}

        def ask(questions: Mapping[str, str]) -> None:
            for variable, text in questions.items():
                if variable not in in_files:
                    self._fill(values, Question(variable, text))

        ask(needs.env)
        for more in needs.dependent:
            if values.get(more.variable, "").startswith(more.prefix):
                ask(more.env)
        self._choose_nodes(needs.nodes, values)
        env = {key: value for key, value in values.items() if key in variables and key not in present}

        for overlay, keys in needs.overlays.items():
            if overlay not in self._settings.overlays:
                changes["overlays", overlay] = keys
        for secret, need in needs.secrets.items():
            self._add_secret(secret, need)
        if declared is None:
            given = {
                key: value for key, value in (("after", needs.after), ("env", env), ("timeout", needs.timeout)) if value
            }
            changes["stacks", name] = given | own_folder.settings_for(self._project, name)
            return
        if missing := [other for other in needs.after if other not in declared.after]:
            changes["stacks", name, "after"] = [*declared.after, *missing]
        changes.update({("stacks", name, "env", key): value for key, value in env.items()})

    def _add_secret(self, name: str, need: Secret) -> None:
        if name in self._settings.secrets or name in self._result.secrets:
            return
        if not need.ask and name not in self._answers.secrets:
            self._result.settings["secrets", name] = {"generate": 1}
            return
        # The newline at the end of a file is not part of a password.
        given = {key: text if need.lines else text.rstrip("\r\n") for key, text in self._answers.secrets.items()}
        if value := self._fill(given, Question(name, need.ask, secret=need)):
            self._result.secrets[name] = value

    def _fill(self, values: dict[str, str], question: Question) -> str:
        """Return the answer, and add a prompted answer to ``values``. Record a missing or invalid answer and return ""."""
        if not question.secret:
            name = question.name
            question = replace(
                question, check=lambda text: self._objection(self._current, name, {**values, name: text})
            )
        if question.name not in values:
            if self._answers.ask is None or self._errors:
                self._missing[question.name] = question
                return ""
            values[question.name] = self._answers.ask(question)
        if objection := question.objection(values[question.name]):
            self._errors.append(f"--{'secret' if question.secret else 'env'} {question.name}: {objection}")
            return ""
        return values[question.name]

    def _choose_nodes(self, needs: Mapping[str, Node], values: dict[str, str]) -> None:
        if len(self._labels) < len(needs):
            self._errors.append(
                f"{', '.join(needs)}: the stack needs {counted(needs, 'node')}, but the settings declare "
                f"{len(self._labels)}"
            )
            return
        chosen: dict[str, str] = {}
        for index, (variable, need) in enumerate(needs.items()):
            labelled = [
                node
                for node, node_labels in self._labels.items()
                if need.labels and need.labels.items() <= node_labels.items()
            ]
            if len(labelled) > len(needs):
                labels = ", ".join(f"{key}={value}" for key, value in need.labels.items())
                self._errors.append(
                    f"{', '.join(labelled)} have the label {labels}. Keep it on only {counted(needs, 'node')}"
                )
                return
            # The stack's services run on every node with the label, so all of those nodes must be chosen.
            free = [node for node in labelled if node not in chosen.values()]
            labelled_only = len(free) >= len(needs) - index
            choices = free if labelled_only else [node for node in self._labels if node not in chosen.values()]
            if len(choices) == len(needs) - index:
                named = {values.get(other) for other in needs}
                values.setdefault(variable, next((node for node in choices if node not in named), choices[0]))
            if node := self._fill(values, Question(variable, need.ask, tuple(choices))):
                chosen[variable] = node
        for variable, need in needs.items():
            if variable in chosen:
                self._add_labels(chosen[variable], need.labels)
            self._derive(need, [chosen[variable]] if variable in chosen else list(self._labels), variable, values)
        for variable in {need.data_path for need in needs.values()} - {"", *self._env, *self._missing}:
            mounts = {disk.mount for node in chosen.values() if (disk := self._settings.nodes[node].data)}
            if len(mounts) > 1:
                self._errors.append(
                    f"{variable}: the data disks of {', '.join(chosen.values())} must have the same mount point"
                )

    def _add_labels(self, node: str, labels: Mapping[str, str]) -> None:
        for key, value in labels.items():
            if key not in self._labels[node]:
                self._labels[node][key] = self._result.settings["nodes", node, "labels", key] = value
            elif self._labels[node][key] != value:
                self._errors.append(
                    f"node {node} has the label {key}={self._labels[node][key]}, but the stack needs {key}={value}"
                )

    def _derive(self, need: Node, candidates: Sequence[str], variable: str, values: dict[str, str]) -> None:
        """Take a node's address and data path from the settings. Ask for a value that no candidate node has."""
        nodes = [self._settings.nodes[name] for name in candidates]
        if need.address:
            if addresses := [nic.address for node in nodes for nic in node.nics if nic.network == STORAGE]:
                values.setdefault(need.address, addresses[0])
            else:
                text = (
                    f"The address of {variable}, which is not on a `{STORAGE}` network. Data is served there without "
                    "a password"
                )
                self._fill(values, Question(need.address, text))
        if need.data_path:
            if mounts := [node.data.mount for node in nodes if node.data]:
                values.setdefault(need.data_path, mounts[0])
            else:
                text = "A folder that exists on each node. A data disk (`data`) is safer, because it survives a rebuild"
                # The mount point of another node does not apply to this node.
                if answer := self._fill(self._env, Question(need.data_path, text)):
                    values[need.data_path] = answer

"""What `status` and `volumes backup` conclude from the agents' reports."""

import json
import re
import shlex
from datetime import UTC, datetime

import pytest

from proxmox_swarm.common import hints
from proxmox_swarm.host.probes import Results
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.status import backups
from proxmox_swarm.swarm.status.probing import Round
from proxmox_swarm.swarm.transfer.backups import agents, destination, records, run
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from proxmox_swarm.swarm.transfer.move.request import Cluster
from tests import golden
from tests.unit.swarm.transfer.move.shop import Shop

DAY = 86400
#: The swarm and its services were created at START.
START, NOW = 1000 * DAY, 1001 * DAY
DEVICE = {"type": "ext4", "device": "/dev/sdb1"}
AGE = r"\d+ days ago"


def iso(seconds):
    return datetime.fromtimestamp(seconds, UTC).isoformat()


def entry(**fields):
    """Return an entry with the fields that the agent of 0.4.0 writes."""
    return {"identity": "5-5", "last": NOW - 60, "skipped": "", "error": "", "live_database": False, **fields}


def series(key, last=START - DAY, node_id="lost", copy="1-1", first=START - 9 * DAY):
    return {"key": key, "first": first, "last": last, "id": f"{last // DAY:08d}", "node_id": node_id, "copy": copy}


class Site(Shop):
    """The backup service runs on a and b. The stack shop runs on a, and has the volumes db and files."""

    def __init__(self, monkeypatch):
        super().__init__()
        self.backup = self.world.add_service(self.store, "backup_volumes", {"a": 1, "b": 1})
        self.backup["Spec"]["Labels"] = {"proxmox-swarm.backup-agent": "2", "com.docker.stack.namespace": "backup"}
        self.app = self.add("shop_app", "db", "files")
        self.app["Spec"]["Labels"] = {"com.docker.stack.namespace": "shop"}
        self.app["CreatedAt"] = self.backup["CreatedAt"] = iso(START)
        for task in (*self.tasks(self.backup), *self.tasks(self.app)):
            task["Status"] |= {"Timestamp": iso(START), "ContainerStatus": {"ContainerID": task["ID"]}}
        self.reports = {node: {"data": {}, "deadlines": {}, "error": "", "retention_error": ""} for node in "ab"}
        self.report(unmatched={}, read_at=NOW)
        self.reports["a"]["data"] = {"db": entry(), "files": entry()}
        self.saved, self.checked, self.ran, self.dump_loads = [], [], [], True
        monkeypatch.setattr(agents.Agent, "run", lambda *arguments: self._run(*arguments))
        monkeypatch.setattr(agents.Agents, "backups", lambda _: self.saved)
        monkeypatch.setattr(run.Staging, "run", lambda staging, *_, **__: self._stage(staging))

    def report(self, **fields):
        for report in self.reports.values():
            report.update(fields)

    def of_release_0_4(self):
        self.backup["Spec"]["Labels"]["proxmox-swarm.backup-agent"] = "1"
        for report in self.reports.values():
            del report["unmatched"], report["read_at"]

    def only(self, text):
        self.backup["Spec"]["TaskTemplate"]["ContainerSpec"]["Env"] = [f"BACKUP_VOLUMES={text}"]

    def declare(self, driver):
        self.app["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["VolumeOptions"] = {"DriverConfig": driver}

    @property
    def cluster(self):
        return Cluster(self.swarm, self.hosts, self.output.append)

    def status(self, now=NOW):
        probed = Round(self.cluster.before, self.hosts, self.world)
        probed.results = {node: Results(now, backups={"backup_volumes": one}) for node, one in self.reports.items()}
        return backups.examine(probed, SwarmInfo({**self.engine.swarm_inspect().raw, "CreatedAt": iso(START)}))

    def do(self, step, *keys, **options):
        return step(cluster := self.cluster, agents.Agents(cluster.before, self.hosts), keys, **options)

    def verify(self, *keys):
        return self.do(run.verify, *keys, data=self)

    def _run(self, agent, argv, what, on_line):
        self.ran.append(argv)
        for value in [self.reports[agent.host.node]] if argv[0] == "cat" else self.checked * ("check" in argv):
            on_line(json.dumps(value))

    def _stage(self, staging):
        if not self.dump_loads:
            raise SwarmError("loading", cause="syntax error")
        self.staged[staging.path] = self.scratch = staging.path
        return "/staged/_data"


@pytest.fixture
def site(monkeypatch):
    return Site(monkeypatch)


def backup(key="db", **fields):
    return Backup("a" * 64, key, NOW, "/dump", "series", "a", **{"in_swarm": True} | fields)


@pytest.mark.parametrize("is_old", [False, True])
def test_good_backups_need_no_word(site, is_old):
    site.only("db fil*")
    if is_old:
        site.of_release_0_4()
    assert site.status() == ([], [])
    assert site.do(run.back_up) == []


def test_a_dump_has_a_note_until_the_advised_command_has_loaded_it(site):
    site.reports["a"]["data"]["db"]["dump"], site.saved = "postgres", [backup(dump="postgres")]
    (note,) = site.status()[1]
    golden.check(note, "db", without=["files"])
    *names, option = shlex.split(re.search("`proxmox-swarm volumes backup (.*)`", note)[1])
    site.dump_loads = False
    assert option == "--verify" and site.verify(*names) and site.status()[1] == [note]
    site.dump_loads = True
    assert not site.verify(*names) and site.status() == ([], [])
    site.reports["a"]["data"]["db"]["dump"] = "dump"
    assert site.status()[1] == [note]
    records.restored(site.cluster, [backup(dump="dump")])
    assert site.status() == ([], [])


def test_an_earlier_clusters_data_is_offered_until_it_is_restored(site):
    new = [series(key, NOW, site.nodes["a"].id, "5-5", first=NOW) for key in ("db", "files")]
    site.report(series=[series("db", START - 2 * DAY), series("db"), series("files", START - 3 * DAY), *new])
    (problem,), _ = site.status()
    golden.check(problem.text, "db", "files", "--start-fresh")
    assert problem.remedy.arguments == f"volumes restore shop --at {iso(START - DAY)[:19]}Z"
    assert site.status(START + 8 * DAY) == ([], [problem.text])
    records.restored(site.cluster, [backup("db"), backup("files", in_swarm=False)])
    assert [one.remedy.arguments for one in site.status()[0]] == ["volumes restore db --at 00000999"]
    records.restored(site.cluster, [backup("db", in_swarm=False)])
    assert site.status() == ([], [])


def test_the_user_can_start_fresh(site):
    site.report(series=[series("db"), series("files")])
    site.saved = [backup("db", in_swarm=False)]
    with golden.raises(SwarmError, "typo"):
        site.do(run.start_fresh, "typo")
    site.do(run.start_fresh, "db")
    golden.check(site.output, "db")
    assert [one.subject for one in site.status()[0]] == ["files"]


@pytest.mark.parametrize(
    ("found", "offered"),
    [
        (lambda site: [series("db"), series("files")], ["shop"]),
        (lambda site: [series("db", NOW), series("files")], ["db", "files"]),
        (lambda site: [series("db")], ["db"]),
        (lambda site: [series("db", NOW, first=START + 1)], []),
        (lambda site: [series("db", START - 5 * DAY), series("db", NOW, site.nodes["b"].id)], []),
        (lambda site: [series("db", copy="5-5")], []),
        (lambda site: [series("other")], []),
    ],
    ids=[
        *("a whole stack", "the other cluster still runs", "the stack has new data too"),
        *(
            "this cluster's lost node",
            "restored by an earlier release",
            "the hosts kept the data",
            "no service uses it",
        ),
    ],
)
def test_which_backups_are_offered(site, found, offered):
    site.report(series=found(site))
    assert [one.subject for one in site.status()[0]] == offered


def test_a_cache_is_not_offered_but_a_service_that_cannot_start_is(site):
    site.report(series=[series("db")])
    site.tasks(site.app)[0]["Status"]["State"] = "rejected"
    assert site.status()[0]
    site.app["Spec"]["Labels"]["proxmox-swarm.volumes"] = "anywhere"
    assert not site.status()[0]


def test_an_entry_that_matches_nothing_on_any_node_is_reported(site):
    site.only("db typo")
    site.reports["a"]["unmatched"] = {"BACKUP_VOLUMES": ["typo", "on_b"], "BACKUP_EXCLUDE": ["/srv/a b"]}
    site.reports["b"]["unmatched"] = {"BACKUP_VOLUMES": ["db", "typo"], "BACKUP_EXCLUDE": ["/srv/a b"]}
    (problem,), notes = site.status()
    golden.check([str(problem), problem.remedy.effect], "BACKUP_VOLUMES", "typo", without=["db", "on_b"])
    golden.check(notes, "BACKUP_EXCLUDE", "/srv/a b")
    golden.check(site.do(run.back_up), "typo", without=["db", "on_b"])
    assert site.do(run.back_up, "db") == []


@pytest.mark.parametrize("why", ["", "deployed since", "its node is silent", "unused on a silent node"])
def test_an_entry_is_not_reported_if_the_reports_may_have_missed_its_data(site, why):
    site.report(unmatched={"BACKUP_VOLUMES": ["unused" if "unused" in why else "fil*"]})
    site.report(series=[series("unused", NOW, site.nodes["a"].id, first=NOW)])
    if why == "deployed since":
        site.report(read_at=START - 1)
    elif why:
        del site.reports["a"]
    assert bool(site.status()[0]) == (not why)


def test_a_comma_that_turns_off_the_agent_of_0_4_is_reported(site):
    site.of_release_0_4()
    site.only("db,files")
    site.reports["a"]["data"] = {key: entry(skipped="excluded") for key in ("db", "files")}
    assert [one.subject for one in site.status()[0]] == ["BACKUP_VOLUMES"]
    golden.check(site.do(run.back_up), "db,files")


@pytest.mark.parametrize("skipped", ["excluded", "not mounted", "empty"])
def test_a_backup_that_leaves_out_all_that_was_asked_for_fails(site, skipped):
    site.reports["a"]["data"]["db"]["skipped"] = skipped
    assert site.do(run.back_up, "db", "files") == site.do(run.back_up) == []
    failures = site.do(run.back_up, "db")
    assert bool(failures) == (skipped != "empty")
    if failures:
        golden.check([*failures, *site.status()[1]], "db", without=["files"])


def test_a_wrong_time_is_one_problem(site):
    site.report(schedule_error="'3am' is not a time")
    assert [one.subject for one in site.status()[0]] == ["BACKUP_AT"]


@pytest.mark.parametrize(("age", "problems", "notes"), [(60, 0, 1), (600, 1, 0), (1900, 0, 0)])
def test_a_lock_is_a_problem_while_it_is_overdue(site, age, problems, notes):
    site.reports["a"]["lock"] = {"host": site.nodes["m"].id, "pid": 7, "time": NOW - age, "exclusive": True}
    site.reports["b"]["lock"] = site.reports["a"]["lock"] | {"time": NOW - age - 400}
    found = site.status()
    assert tuple(map(len, found)) == (problems, notes)
    if problems or notes:
        golden.check(
            [*(f"{one.text}. {hints.command('prod', one.remedy.arguments)}" for one in found[0]), *found[1]], "m"
        )


def test_the_stack_option_is_not_passed_to_restic():
    assert hints.command("prod", "shell a -- restic unlock").endswith(" shell a --stack prod -- restic unlock")


@pytest.mark.parametrize("driver", [{"Name": "local-persist"}, {"Options": DEVICE}], ids=["another driver", "a device"])
def test_status_does_not_advise_a_backup_that_the_agent_cannot_make(site, driver):
    site.of_release_0_4()
    site.declare(driver)
    del site.reports["a"]["data"]["db"]
    golden.check(site.status()[1], "db", without=["volumes backup"])


def result(word, path="/app.db", kind="SQLite"):
    return {"path": path, "kind": kind, "result": word, "reason": "" if word == "intact" else "the reason"}


@pytest.mark.parametrize("case", ["files", "intact", "unchecked", "live", "0.4.0"])
def test_verified_means_that_nothing_is_left_unchecked(site, case):
    site.saved = [backup(live=case == "live")]
    site.checked = {"files": [], "unchecked": [result("unchecked", "/", "PostgreSQL")]}.get(case, [result("intact")])
    if case == "0.4.0":
        site.of_release_0_4()
    assert site.verify() == [] and not site.staged
    golden.check(site.output, "db", volatile=AGE)
    assert golden.mentions(site.output, "verified") == (case in ("files", "intact"))
    assert bool(site.ran) == (case != "0.4.0")


def test_a_damaged_database_fails_the_verification(site):
    site.saved, site.checked = [backup()], [result("intact", "/good"), result("damaged", "/sub/app.db")]
    golden.check(site.verify(), "db", "sub/app.db", without=["good"], volatile=AGE)
    assert not site.output and not site.staged


def test_a_volume_on_a_device_is_verified_elsewhere_and_restored_onto_the_device(site):
    site.saved = [backup()]
    site.declare({"Options": DEVICE})
    site.world["a"].volumes["db"]["Options"] = DEVICE
    assert site.verify() == [] and site.scratch.volume != "db" and site.scratch.path
    found = destination.of(site.cluster, "db", site.world.target("a"))
    assert (found.volume, found.device[-1]) == ("db", "/dev/sdb1")
    assert not destination.of(site.cluster, "files", site.world.target("b")).device
    with golden.raises(SwarmError, "b", "/dev/sdb1"):
        destination.of(site.cluster, "db", site.world.target("b"))

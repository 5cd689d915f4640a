"""Providers read Pulumi's properties in one place: integers, defaults for old state, and nothing extra in the new state."""

from pulumi.dynamic import ResourceProvider, UpdateResult

from proxmox_swarm.providers.base.provider import Provider


class Example(Provider):
    watched = ("size", "note")
    defaults = {"note": "none"}  # noqa: RUF012

    def on_update(self, _id, olds, news):
        return UpdateResult({**news, "seen": (olds["note"], news["size"], news["limits"])})


def test_floats_without_a_fraction_become_integers_at_any_depth():
    _, size, limits = Example().update("x", {}, {"size": 3.0, "limits": [{"cpu": 0.5, "pids": 9.0}]}).outs["seen"]
    assert [type(value) for value in (size, limits[0]["cpu"], limits[0]["pids"])] == [int, float, int]


def test_a_missing_property_reads_as_its_default_and_is_not_stored():
    outs = Example().update("x", {}, {"size": 1, "limits": []}).outs
    assert outs["seen"][0] == "none"
    assert "note" not in outs


def test_a_default_does_not_hide_a_change():
    assert Example().diff("x", {"size": 1}, {"size": 1, "note": "none"}).changes
    assert not Example().diff("x", {"size": 1.0}, {"size": 1}).changes


def test_a_provider_is_a_pulumi_resource_provider():
    assert isinstance(Example(), ResourceProvider)

from proxmox_swarm.common.plural import counted, form


def test_only_a_count_of_one_is_singular():
    assert [counted(n, "task") for n in (0, 1, 2)] == ["0 tasks", "1 task", "2 tasks"]


def test_a_collection_counts_its_items():
    assert counted({"a", "b"}, "address", "addresses") == "2 addresses"
    assert (form(["a"], "is", "are"), form(["a", "b"], "is", "are")) == ("is", "are")

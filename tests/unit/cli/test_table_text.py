"""Tables print the text of labels and addresses unchanged."""

from rich.table import Table

from proxmox_swarm.cli.output.nodes_table import console


def test_text_between_colons_is_not_an_emoji(capsys):
    table = Table("MAC", "ADDRESS", box=None)
    table.add_row("52:54:00:ab:12:01", "fd00:100::1")
    console().print(table)
    assert capsys.readouterr().out.split()[2:] == ["52:54:00:ab:12:01", "fd00:100::1"]

"""`stacks upgrade` needs every released version of its files. `UPDATE_GOLDEN=1` adds those of main, or of `RELEASE`."""

import hashlib
import json
import os
import subprocess
from pathlib import Path

from proxmox_swarm.project.catalog import files
from proxmox_swarm.project.catalog.needs import shipped_stacks
from proxmox_swarm.project.catalog.upgrade import EARLIER

ROOT = Path(__file__).parents[3]
#: The digest of each shipped file when the list was last written.
DIGESTS = Path(__file__).with_name("shipped_files.json")


def git(*args):
    return subprocess.run(["git", *args], cwd=ROOT, capture_output=True, text=True, check=False).stdout


def test_the_earlier_versions_were_recorded_after_the_last_change():
    paths = sorted(
        {str(file) for name, needs in shipped_stacks().items() for file in files.of_stack(name, needs.files)}
    )
    texts = {path: (ROOT / "stacks" / path).read_text() for path in paths}
    digests = {path: hashlib.sha256(text.encode()).hexdigest()[:12] for path, text in texts.items()}
    if os.environ.get("UPDATE_GOLDEN"):
        earlier = json.loads(EARLIER.read_text())
        for path, text in texts.items():
            released = git("show", f"{os.environ.get('RELEASE', 'main')}:stacks/{path}")  # "" for a new file
            if released != text and released not in earlier.get(path, ()):
                earlier.setdefault(path, []).insert(0, released)
        EARLIER.write_text(json.dumps(earlier, indent=0, sort_keys=True, ensure_ascii=False) + "\n")
        DIGESTS.write_text(json.dumps(digests, indent=0) + "\n")
    assert json.loads(DIGESTS.read_text()) == digests, "Run this test with UPDATE_GOLDEN=1 before you commit"

"""A reader of docs/tutorial.md in the lab. `Reader` contains everything that differs from the page."""

from __future__ import annotations

import base64
import re
import shlex
import time
from pathlib import Path

import yaml

from proxmox_swarm.lab import Lab
from tests.lab.stacks.shipped.authority import write_certificate
from tests.lab.support import IMAGE_BUILD_TIMEOUT, ROOT, LabShell, until
from tests.lab.terminal import Terminal
from tests.lab.tutorial import page
from tests.lab.workstation import Workstation

NODE = "192.168.2.30"
PASSWORD = "open-sesame"
ACME = ROOT / "tests" / "lab" / "stacks" / "shipped" / "acme"
PEBBLE, PYTHON = "letsencrypt/pebble:v2.10.3", "python:3.14.7-alpine"
#: The answers that the page shows, by the start of the prompt.
ANSWERS = {
    "Address of one": "192.168.2.11",
    "Do the fingerprints|Write these|Make these changes|Store the Pulumi state|Roll back": "y",
    "Proxmox VE user|Proxmox VE bridge|VLAN tag|IPv4 subnet|Default gateway|Last octet": "",
    "Number of workers": "0",
    "DHCP range": "100-200",
    "DOMAINS": "example.org,*.example.org",
    "Value of hello_password|Repeat the value": PASSWORD,
    "This cannot be undone": "prod",
}
#: Seconds to wait for Traefik, which polls for its certificate and for tasks.
ROUTING = 60


class Reader:
    """Follows the page on a workstation that has only the installed wheel. The lab requires these substitutions:

    - `setup` cannot reach cloud.debian.org, so it asks for an image and gets the lab's.
    - The nodes pull from the lab's registry: `use_registry`.
    - Pebble replaces Let's Encrypt, and the DNS provider httpreq replaces cloudflare: `start_pebble`.
    - ~/.curlrc replaces the DNS record of hello.example.org and the trust in Let's Encrypt: `start_pebble`.
    """

    def __init__(self, site: LabShell, folder: Path) -> None:
        self.lab = Lab(site.folder)
        self.lab.up()
        shipped = yaml.safe_load((ROOT / "stacks" / "traefik" / "compose.yaml").read_text())["services"].values()
        images = {PEBBLE, PYTHON, "nginx:1.30.7-alpine", *(service["image"] for service in shipped)}
        site.run("lab", "images", *sorted(images), timeout=IMAGE_BUILD_TIMEOUT)
        self.here = Workstation(site, folder)
        self.here.environment_inside().update(TERM="xterm", COLUMNS="120", LINES="50")
        image = yaml.safe_load(self.lab.paths.settings.read_text())["proxmox"]["image"]
        self.answers = ANSWERS | {
            "Password": (self.lab.paths.secrets / "root-password").read_text().strip(),
            "Image URL": image["url"],
            "Image format": image.get("format", ""),
            "SHA-512": image["sha512"],
            "Virtual size": str(image["size"]),
        }
        #: Additional arguments, by command.
        self.options: dict[str, list[str]] = {}
        #: The text on the page for each text that only the lab prints.
        self.on_page = {str(self.here.home): "/home/you"}
        #: The steps that have not been followed yet, by number.
        self.steps = page.steps()
        #: The output of every command so far.
        self.screens: list[str] = []
        #: The commands whose output differed from the page.
        self.differences: list[str] = []

    def follow(self, *numbers: int) -> None:
        """Write the files and run the commands of the next steps."""
        assert list(numbers) == list(self.steps)[: len(numbers)]
        for action in [action for number in numbers for action in self.steps.pop(number)]:
            if isinstance(action, page.Edit):
                action.apply(self.here.project)
            elif action.line.startswith("cd "):
                self.here.project /= action.line.removeprefix("cd ")
            else:
                self._check(action)

    def _check(self, command: page.Command) -> None:
        limit = time.monotonic() + ROUTING * command.line.startswith("curl ")
        while True:
            status, screen = self.run(command.line)
            missing = page.first_difference(command.output, screen)
            if (status == 0 and missing is None) or time.monotonic() > limit:
                break
            time.sleep(2)
        assert status == 0, screen
        if missing is not None:
            self.differences.append(f"$ {command.line}\n{screen}\nThe page differs at: {missing}")

    def run(self, line: str) -> tuple[int, str]:
        """Run a command in a terminal, and return its exit status and the screen."""
        with Terminal(self.here, *shlex.split(line), *self.options.get(line, [])) as terminal:
            status = terminal.converse(self.answers, 900)
        screen = terminal.screen
        for actual, shown in self.on_page.items():
            screen = screen.replace(actual, shown)
        self.screens.append(screen)
        print(f"$ {line}\n{screen}", flush=True)
        return status, screen

    def on_node(self, script: str, address: str = NODE) -> str:
        """Run a shell script as root on a node, without proxmox-swarm, and return its output."""
        options = ["-F/dev/null", f"-i{self.lab.paths.identity}", "-oStrictHostKeyChecking=accept-new"]
        options.append(f"-oUserKnownHostsFile={self.here.home.parent}/nodes")
        return self.here.exec("ssh", *options, f"swarm@{address}", f"sudo -n sh -ec {shlex.quote(script)}").stdout

    def use_registry(self) -> None:
        """Add the lab's registry to the settings that `setup` wrote."""
        docker = yaml.safe_load((ROOT / "Pulumi.lab.yaml").read_text())["config"]["swarm:docker"]["daemon"]
        daemon = {key: docker[key] for key in ("insecure-registries", "registry-mirrors")}
        file = self.here.project / "Pulumi.prod.yaml"
        file.write_text(re.sub("(?m)^config:\n", f"config:\n  swarm:docker: {{daemon: {daemon}}}\n", file.read_text()))

    def start_pebble(self) -> None:
        """Run Pebble and its DNS server as plain containers, which do not appear in the output of the commands."""
        folder = self.here.home.parent
        authority = write_certificate(folder, NODE).strip().replace("\n", "\\n")
        files = [ACME / "pebble.json", ACME / "records.py", folder / "certificate.pem", folder / "key.pem"]
        script = [f"echo {base64.b64encode(f.read_bytes()).decode()} | base64 -d > /root/{f.name}" for f in files]
        mounts = [f"--volume=/root/{file.name}:/{file.name}:ro" for file in files]
        services = yaml.safe_load((ACME / "compose.yaml").read_text())["services"]
        for service in (services[name] for name in ("dns", "pebble", "records")):
            program, *arguments = service.get("entrypoint") or service["command"]
            variables = [f"--env={name}={value}" for name, value in service.get("environment", {}).items()]
            run = ["docker", "run", "--detach", "--network=host", "--add-host=dns:127.0.0.1", *mounts, *variables]
            script.append(shlex.join([*run, f"--entrypoint={program}", service["image"], *arguments]))
        self.on_node("\n".join(script))

        root = folder / "root.pem"
        request = ("curl", "-fsSk", f"https://{NODE}:15000/roots/0", "-o", str(root))
        until(lambda: self.here.exec(*request, check=False).returncode == 0, 60, "Pebble's root certificate")
        (self.here.home / ".curlrc").write_text(f"cacert {root}\nresolve hello.example.org:443:{NODE}\nmax-time 10\n")
        variables = [f"ACME_SERVER=https://{NODE}:14000/dir", "DNS_RESOLVERS=192.168.2.4:53", "DNS_UNCHECKED=true"]
        self.options["proxmox-swarm stacks add traefik"] = [f"--env={variable}" for variable in variables]
        self.answers["DNS_PROVIDER"] = "httpreq"
        self.answers["Value of dns_credentials"] = f"HTTPREQ_ENDPOINT=http://{NODE}:8056\nACME_CA={authority}\n"
        self.on_page["httpreq"] = "cloudflare"

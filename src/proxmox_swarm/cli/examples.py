"""The examples in ``--help`` and in the command reference."""

#: By command: the comment and the shell code of each example.
EXAMPLES = {
    "proxmox-swarm new": {"Create a project in the folder cluster": "proxmox-swarm new cluster"},
    "proxmox-swarm setup": {"Answer the questions for the Pulumi stack prod": "proxmox-swarm setup --stack prod"},
    "proxmox-swarm hosts add": {
        "Add two hosts, with the first as a manager": "proxmox-swarm hosts add pi@192.168.1.11 pi@192.168.1.12 --managers 1"
    },
    "proxmox-swarm selftest": {
        "Test with a single VM on the host pve01": "proxmox-swarm selftest --stack prod --nodes 1 --host pve01"
    },
    "proxmox-swarm import": {
        "Describe the swarm that has a manager at this address": "proxmox-swarm import 192.168.4.30 --stack prod"
    },
    "proxmox-swarm init-ci": {
        "Plan pull requests, and deploy from the runner labeled homelab": "proxmox-swarm init-ci github --runner homelab"
    },
    "proxmox-swarm docs": {"Show one page": "proxmox-swarm docs troubleshooting"},
    "proxmox-swarm plan": {
        "Review the changes before you apply them": "proxmox-swarm plan --stack prod",
        "Show only what this branch changes, as Markdown": "proxmox-swarm plan --stack prod --base main --format markdown",
    },
    "proxmox-swarm up": {
        "Show the plan, confirm it and apply it": "proxmox-swarm up --stack prod",
        "Update the other nodes while worker-2 is offline": "proxmox-swarm up --stack prod --exclude worker-2",
        "Delete a protected node that you removed from the settings": "proxmox-swarm up --stack prod --remove worker-4",
    },
    "proxmox-swarm drift": {
        "Check for manual changes, and notify a chat channel": "proxmox-swarm drift --stack prod --notify https://chat.example.com/hooks/TOKEN"
    },
    "proxmox-swarm destroy": {
        "List what will be deleted, and ask": "proxmox-swarm destroy --stack staging",
        "Destroy a stack from a script, even if it is protected": "proxmox-swarm destroy --stack staging --confirm staging",
    },
    "proxmox-swarm deploy": {
        "Deploy the Docker stack shop": "proxmox-swarm deploy shop --stack prod",
        "Deploy a new image tag from a script": "proxmox-swarm deploy shop --env TAG=1.4.2 --stack prod --yes",
    },
    "proxmox-swarm run": {
        "Run a maintenance command": "proxmox-swarm run shop_web --stack prod -- ./manage.py clearsessions"
    },
    "proxmox-swarm status": {"Watch the cluster during a change": "proxmox-swarm status --stack prod --watch"},
    "proxmox-swarm stacks add": {"Add the shipped Traefik stack": "proxmox-swarm stacks add traefik --stack prod"},
    "proxmox-swarm stacks down": {"Remove the Docker stack shop": "proxmox-swarm stacks down shop --stack prod"},
    "proxmox-swarm stacks rollback": {
        "Show what a rollback would change": "proxmox-swarm stacks rollback shop --dry-run --stack prod",
        "Roll back one service": "proxmox-swarm stacks rollback shop_web --stack prod",
    },
    "proxmox-swarm stacks import": {
        "Write a Compose file for the running Docker stack shop": "proxmox-swarm stacks import shop --stack prod"
    },
    "proxmox-swarm stacks update": {
        "List the services whose image tag has a new digest": "proxmox-swarm stacks update --dry-run --stack prod"
    },
    "proxmox-swarm stacks move": {
        "Copy the volume shop_data to worker-2": "proxmox-swarm stacks move shop_data --to worker-2 --stack prod"
    },
    "proxmox-swarm volumes restore": {
        "Restore a volume as it was two days ago": "proxmox-swarm volumes restore shop_data --at 2d --stack prod",
        "Restore a Docker stack on another node": "proxmox-swarm volumes restore shop --to worker-2 --stack prod",
        "Put the last backup into a staging copy": "proxmox-swarm volumes restore shop --into staging --stack prod",
        "Download the dump of a database": "proxmox-swarm volumes restore shop_db --download shop.sql --stack prod",
    },
    "proxmox-swarm volumes move": {
        "Move a volume and its services to worker-2": "proxmox-swarm volumes move shop_data --to worker-2 --stack prod",
        "Move a bind-mounted folder": "proxmox-swarm volumes move /srv/wiki --to worker-2 --stack prod",
    },
    "proxmox-swarm secret set": {
        "Type the value at a hidden prompt": "proxmox-swarm secret set db_password --stack prod",
        "Read the value from a file": "proxmox-swarm secret set tls_key --file key.pem --stack prod",
    },
    "proxmox-swarm logs": {
        "Follow all services of the Docker stack shop": "proxmox-swarm logs shop --follow --stack prod",
        "Show the last ten minutes of one service": "proxmox-swarm logs shop_db --since 10m --stack prod",
    },
    "proxmox-swarm shell": {
        "Open a shell in the first replica": "proxmox-swarm shell shop_web --stack prod",
        "Run one command": "proxmox-swarm shell shop_db --stack prod -- psql -U postgres",
    },
    "proxmox-swarm connect": {
        "Log in to a node": "proxmox-swarm connect worker-1 --stack prod",
        "Run one command on a manager": "proxmox-swarm connect manager-1 --stack prod -- docker node ls",
    },
    "proxmox-swarm drain": {
        "Prepare a node for maintenance": 'proxmox-swarm drain worker-1 --reason "new power supply" --stack prod'
    },
    "proxmox-swarm update": {"Install security updates on all nodes": "proxmox-swarm update --security --stack prod"},
    "proxmox-swarm enroll install": {
        "Install the script on two hosts": "proxmox-swarm enroll install pi@192.168.1.11 pi@192.168.1.12"
    },
    "proxmox-swarm enroll stick": {
        "Prepare a stick that joins hosts to the swarm of prod": "proxmox-swarm enroll stick /media/stick --stack prod"
    },
    "proxmox-swarm enroll serve": {"Print codes for three hosts": "proxmox-swarm enroll serve --hosts 3 --stack prod"},
    "proxmox-swarm backup": {
        "Write a backup to a file of your choice": "proxmox-swarm backup --stack prod --to before-upgrade.backup"
    },
    "proxmox-swarm restore": {"Restore whatever is lost": "proxmox-swarm restore before-upgrade.backup --stack prod"},
    "proxmox-swarm forget-host": {
        "Continue without the lost host pve03": "proxmox-swarm forget-host pve03 --stack prod"
    },
    "proxmox-swarm exec": {"Print the stack's outputs": "proxmox-swarm exec --stack prod -- pulumi stack output"},
    "proxmox-swarm state move": {
        "Move the state to an S3 bucket": "proxmox-swarm state move --to s3://my-bucket/pulumi --stack prod"
    },
    "proxmox-swarm env": {
        "Select the stack prod for plain pulumi in this shell": 'eval "$(proxmox-swarm env --stack prod)"'
    },
}

summary: A web interface for the cluster, on port 9443
overlays: {portainer_agent_network: {attachable: true}}
nodes:
  PORTAINER_NODE: {ask: The node that stores Portainer's data, labels: {portainer.data: "true"}}
secrets:
  portainer_admin_password: {ask: The password for Portainer's admin user, minLength: 12}
faults:
  - {contains: "/var/lib/docker/volumes:/var/lib", problem: its agent fails on a node whose Docker has another data-root}

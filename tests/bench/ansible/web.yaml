# The swarm, and on it the stack in the folder `stack`. Its site is a bind mount, so every host gets the files.
- ansible.builtin.import_playbook: swarm.yaml

- name: Deploy the stack
  hosts: all
  become: true
  tasks:
    - name: Copy the stack's folder
      ansible.builtin.copy:
        src: "{{ stack }}/"
        dest: /srv/web/

    # What community.docker.docker_stack runs. That module also needs jsondiff on the host, and inspects the stack twice.
    - name: Deploy
      ansible.builtin.command: docker stack deploy --detach=false --compose-file /srv/web/compose.yaml web
      when: inventory_hostname == groups.managers[0]

"""The fake engine that the Docker CLI deploys to."""

import socket
import threading

from proxmox_swarm.compose import recorder


def test_a_disconnected_client_causes_no_traceback(tmp_path_factory, capsys):
    """The CLI's ping times out after 2 s, which a busy machine exceeds."""
    path = tmp_path_factory.mktemp("r") / "s"
    with recorder.recording(path), socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))
        client.shutdown(socket.SHUT_RD)
        client.sendall(b"GET /_ping HTTP/1.1\r\n\r\n")
        with socket.socket(socket.AF_UNIX) as second:  # answered once the first has its thread
            second.connect(str(path))
            second.sendall(b"GET /_ping HTTP/1.0\r\n\r\n")
            assert second.recv(100)
        for thread in threading.enumerate():
            if "process_request" in thread.name:
                thread.join(10)
    assert capsys.readouterr().err == ""

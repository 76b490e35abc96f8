"""The network between a standby and its primary."""

import contextlib
import socket
import threading
from collections.abc import Callable

from .node import Node

CHUNK_BYTES = 1 << 16


class Link:
    """Relays connections to the client ports of some nodes. It can be cut, while the test still reaches both sides."""

    def __init__(self, nodes: list[Node]) -> None:
        self.lock = threading.Lock()
        self.connections: set[socket.socket] = set()
        self.is_cut = False
        self.cuts_when: Callable[[Node], bool] = lambda _node: False
        self.addresses: list[str] = []
        for node in nodes:
            listener = socket.create_server(("127.0.0.1", 0))
            self.addresses.append(f"127.0.0.1:{listener.getsockname()[1]}")
            threading.Thread(target=self.accept, args=(listener, node), daemon=True).start()

    def cut(self) -> None:
        """Closes all connections, so that no request is delivered late."""
        with self.lock:
            self.is_cut = True
            for connection in self.connections:
                shut_down(connection)

    def cut_when(self, condition: Callable[[Node], bool]) -> None:
        """Tests the condition before it relays anything from a node. So no response that depends on it gets through."""
        self.cuts_when = condition

    def mend(self) -> None:
        self.cuts_when = lambda _node: False
        self.is_cut = False

    def accept(self, listener: socket.socket, node: Node) -> None:
        while True:
            threading.Thread(target=self.serve, args=(listener.accept()[0], node), daemon=True).start()

    def serve(self, near: socket.socket, node: Node) -> None:
        host, port = node.client_addr.split(":")
        with near, contextlib.suppress(OSError), socket.create_connection((host, int(port))) as far:
            with self.lock:
                if self.is_cut:
                    return
                self.connections |= {near, far}
            requests = threading.Thread(target=self.relay, args=(near, far, lambda: False), daemon=True)
            requests.start()
            self.relay(far, near, lambda: self.cuts_when(node))
            requests.join()
            with self.lock:
                self.connections -= {near, far}

    def relay(self, source: socket.socket, target: socket.socket, must_cut: Callable[[], bool]) -> None:
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while chunk := source.recv(CHUNK_BYTES):
                if must_cut():
                    self.cut()
                    break
                target.sendall(chunk)
        shut_down(source)
        shut_down(target)


def shut_down(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)

"""HTTP/1.1, WebSocket and HTTP/2 connections to a loopback port, which can leave requests unfinished and responses unread."""

import asyncio
import functools
import socket
import struct
from abc import ABC, abstractmethod
from typing import NamedTuple
from urllib.parse import unquote

import hpack

HOST = "127.0.0.1"
DATA, HEADERS, RESET, SETTINGS, PING, WINDOW_UPDATE, CONTINUATION = 0, 1, 3, 4, 6, 8, 9
END_STREAM, ACK, END_HEADERS = 1, 1, 4
TABLE_SIZE, INITIAL_WINDOW = 1, 4
FRAME_BYTES, DEFAULT_WINDOW, WIDE_WINDOW = 16_384, 65_535, 1 << 30
CLOSED = (ConnectionError, EOFError)


class Refused(Exception):
    """The node responded with an error. The arguments are its status and its text."""


class Request(NamedTuple):
    method: str
    path: str
    headers: dict[str, str]
    body: bytes = b""
    # Whether more of the body follows.
    is_open: bool = False

    def having(self, headers: dict[str, str]) -> Request:
        return self._replace(headers=self.headers | headers)


async def connect(port: int, reads: bool) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    sock = socket.socket(proto=socket.IPPROTO_TCP)
    sock.setblocking(False)
    # Gives up on a full port after about half a minute, instead of two.
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_SYNCNT, 4)
    # Closing resets the connection, so thousands of them leave no ports in TIME_WAIT.
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    if not reads:
        # With loopback's large segments, the kernel would take megabytes of each response off the node.
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65_536)
    try:
        await asyncio.get_running_loop().sock_connect(sock, (HOST, port))
    except BaseException:
        sock.close()
        raise
    return await asyncio.open_connection(sock=sock, limit=1 << 20 if reads else 4096)


class Exchange(ABC):
    """A request and its response."""

    @abstractmethod
    async def send(self, data: bytes) -> None:
        """Continues the body."""

    @abstractmethod
    async def accepted(self) -> None:
        """Waits for the head of the response, and raises Refused if it is an error."""

    @abstractmethod
    async def read(self) -> bytes:
        """Returns the next piece of an accepted response, which is empty at its end."""

    @abstractmethod
    def close(self) -> None:
        """Hangs up."""

    async def rest(self) -> bytes:
        pieces = []
        while piece := await self.read():
            pieces.append(piece)
        return b"".join(pieces)


def head(request: Request) -> bytes:
    headers = {"host": HOST, "content-length": str(len(request.body))} | request.headers
    lines = [f"{request.method} {request.path} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
    return "\r\n".join([*lines, "", ""]).encode()


class Http1(Exchange):
    """A connection, and its current exchange."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self.is_chunked, self.remaining = False, 0

    async def open(self, request: Request) -> Exchange:
        self.writer.write(head(request) + request.body)
        return self

    async def send(self, data: bytes) -> None:
        self.writer.write(data)
        await self.writer.drain()

    async def accepted(self) -> None:
        first, *lines = (await self.reader.readuntil(b"\r\n\r\n")).decode().lower().strip().split("\r\n")
        headers = dict(line.split(": ", 1) for line in lines)
        self.is_chunked, self.remaining = "transfer-encoding" in headers, int(headers.get("content-length", 0))
        if (status := first.split()[1]) not in ("101", "200", "201"):
            raise Refused(status, (await Http1.read(self)).decode())

    async def read(self) -> bytes:
        if self.is_chunked:
            size = int(await self.reader.readuntil(b"\r\n"), 16)
            self.is_chunked = size > 0
            return (await self.reader.readexactly(size + 2))[:-2]
        size, self.remaining = self.remaining, 0
        return await self.reader.readexactly(size)

    def close(self) -> None:
        self.writer.transport.abort()


class WebSocket(Http1):
    async def open(self, request: Request) -> Exchange:
        upgrade = {"connection": "upgrade", "upgrade": "websocket", "sec-websocket-version": "13",
                   "sec-websocket-key": "A" * 22 + "=="}
        self.writer.write(head(Request("GET", request.path, request.headers | upgrade)))
        await super().accepted()
        if request.body:
            await self.send(request.body)
        return self

    async def accepted(self) -> None:
        """The handshake is part of `open`."""

    @staticmethod
    def frame(data: bytes) -> bytes:
        """A text frame of less than 64 KiB, whose mask is zero."""
        size = len(data)
        length = bytes([128 | size]) if size < 126 else b"\xfe" + size.to_bytes(2)
        return b"\x81" + length + bytes(4) + data

    async def send(self, data: bytes) -> None:
        await super().send(self.frame(data))

    async def read(self) -> bytes:
        kind, size = await self.reader.readexactly(2)
        if size >= 126:
            size = int.from_bytes(await self.reader.readexactly(2 if size == 126 else 8))
        message = await self.reader.readexactly(size)
        if message.startswith(b'{"error"'):
            raise Refused("error", message.decode())
        return b"" if kind & 15 == 8 else message + b"\n"


class Stream(Exchange):
    def __init__(self, connection: Http2, number: int) -> None:
        self.connection, self.number, self.window = connection, number, connection.initial_window
        self.headers: dict[str, str] = {}
        self.received = bytearray()
        self.is_complete = self.is_reset = self.is_sent = False
        self.changed = asyncio.Event()

    async def change(self) -> None:
        if self.is_reset:
            raise ConnectionResetError("the stream was reset, or its connection closed")
        self.changed.clear()
        await self.changed.wait()

    def check(self) -> None:
        if (status := self.headers.get("grpc-status", "0")) != "0":
            raise Refused(f"grpc-{status}", unquote(self.headers.get("grpc-message", "")))
        if (status := self.headers.get(":status", "200")) not in ("200", "201"):
            raise Refused(status, self.received.decode())

    async def send(self, data: bytes, is_last: bool = False) -> None:
        connection, rest = self.connection, memoryview(data)
        while rest:
            self.check()
            size = min(len(rest), FRAME_BYTES, self.window, connection.window)
            if size <= 0 or self.is_reset:
                await self.change()
                continue
            self.window -= size
            connection.window -= size
            connection.write(DATA, END_STREAM if is_last and size == len(rest) else 0, self.number, bytes(rest[:size]))
            rest = rest[size:]
            await connection.writer.drain()
        self.is_sent = is_last

    async def accepted(self) -> None:
        while not self.headers:
            await self.change()
        while self.headers[":status"] >= "400" and self.connection.reads and not (self.is_complete or self.is_reset):
            await self.change()
        self.check()

    async def read(self) -> bytes:
        while not (self.received or self.is_complete):
            await self.change()
        self.check()
        piece, self.received = bytes(self.received), bytearray()
        return piece

    def close(self) -> None:
        if self.connection.streams.pop(self.number, None) and not (self.is_reset or self.is_complete and self.is_sent):
            self.connection.write(RESET, 0, self.number, (8).to_bytes(4))


# Neither side uses HPACK's dynamic table. So the results can be cached, and the headers of a closed stream can be ignored.
@functools.lru_cache
def encode_header(name: str, value: str) -> bytes:
    return hpack.Encoder().encode([hpack.NeverIndexedHeaderTuple(name, value)], huffman=False)


@functools.lru_cache
def decode_headers(block: bytes) -> dict[str, str]:
    return dict(hpack.Decoder().decode(block))


# The event loop refers to a task only weakly, and that of a closed connection has yet to end.
RECEIVERS: set[asyncio.Task] = set()


class Http2:
    """Unless it `reads`, its streams have no window: the heads of responses arrive, and their bodies stay in the node."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, reads: bool) -> None:
        self.reader, self.writer, self.reads = reader, writer, reads
        self.streams: dict[int, Stream] = {}
        self.next_number = 1
        self.window = self.initial_window = DEFAULT_WINDOW
        writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.write(SETTINGS, 0, 0, struct.pack(">HIHI", TABLE_SIZE, 0, INITIAL_WINDOW, WIDE_WINDOW if reads else 0))
        self.write(WINDOW_UPDATE, 0, 0, WIDE_WINDOW.to_bytes(4))
        self.receiving = asyncio.create_task(self.receive())
        RECEIVERS.add(self.receiving)
        self.receiving.add_done_callback(RECEIVERS.discard)

    def write(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        if not self.writer.is_closing():
            self.writer.write(len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, number) + payload)

    async def open(self, request: Request) -> Exchange:
        if self.writer.is_closing():
            raise ConnectionResetError("the connection is closed")
        stream = self.streams[self.next_number] = Stream(self, self.next_number)
        self.next_number += 2
        headers = {":method": request.method, ":scheme": "http", ":authority": HOST, ":path": request.path}
        if request.body and "te" not in request.headers:
            headers["content-length"] = str(len(request.body))
        block = b"".join(encode_header(*header) for header in (headers | request.headers).items())
        kind, flags = HEADERS, 0 if request.body or request.is_open else END_STREAM
        while block:
            piece, block = block[:FRAME_BYTES], block[FRAME_BYTES:]
            self.write(kind, flags | (0 if block else END_HEADERS), stream.number, piece)
            kind, flags = CONTINUATION, 0
        try:
            await stream.send(request.body, is_last=not request.is_open)
        except BaseException:
            stream.close()
            raise
        return stream

    async def receive(self) -> None:
        try:
            while True:
                size, kind, flags, number = struct.unpack(">3sBBI", await self.reader.readexactly(9))
                payload = await self.reader.readexactly(int.from_bytes(size))
                if kind == DATA and len(payload) > 1024:
                    self.write(WINDOW_UPDATE, 0, 0, len(payload).to_bytes(4))
                if number == 0:
                    self.on_connection_frame(kind, flags, payload)
                elif stream := self.streams.get(number):
                    self.on_stream_frame(stream, kind, flags, payload)
        except CLOSED:
            pass
        finally:
            self.close()
            for stream in self.streams.values():
                stream.is_reset = True
                stream.changed.set()

    def on_connection_frame(self, kind: int, flags: int, payload: bytes) -> None:
        if kind == PING and not flags & ACK:
            self.write(PING, ACK, 0, payload)
        elif kind == SETTINGS and not flags & ACK:
            growth = dict(struct.iter_unpack(">HI", payload)).get(INITIAL_WINDOW, self.initial_window) - self.initial_window
            self.initial_window += growth
            self.write(SETTINGS, ACK, 0, b"")
            for stream in self.streams.values():
                stream.window += growth
        elif kind == WINDOW_UPDATE:
            self.window += int.from_bytes(payload)
        for stream in self.streams.values():
            stream.changed.set()

    @staticmethod
    def on_stream_frame(stream: Stream, kind: int, flags: int, payload: bytes) -> None:
        if kind == DATA:
            stream.received += payload
        elif kind == HEADERS:
            stream.headers |= decode_headers(payload)
        elif kind == WINDOW_UPDATE:
            stream.window += int.from_bytes(payload)
        stream.is_reset |= kind == RESET
        stream.is_complete |= kind in (DATA, HEADERS) and bool(flags & END_STREAM)
        stream.changed.set()

    def close(self) -> None:
        self.writer.transport.abort()


Connection = Http1 | Http2


async def call(connection: Connection, request: Request) -> bytes:
    """Returns the whole body of a successful response."""
    exchange = await connection.open(request)
    try:
        await exchange.accepted()
        return await exchange.rest()
    finally:
        if exchange is not connection:
            exchange.close()

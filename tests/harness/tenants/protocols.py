"""The same requests in the HTTP API, gRPC and the JSON gateway, and the connections that carry them."""

import base64
import io
import json
from typing import Any, NamedTuple

from . import wire
from .wire import Request

JSON = {"content-type": "application/json"}
LEASE_SECONDS = 3600
# The fields of one of etcd's messages, as (number, name, value). A list is a nested message, and a tuple is repeated.
Message = list[tuple[int, str, Any]]


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(source: io.BytesIO) -> int:
    byte = source.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_varint(source) << 7


def bearer(token: str) -> dict[str, str]:
    return {"authorization": f"Bearer {token}"}


def basic(user: str, password: str) -> dict[str, str]:
    return {"authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def post(path: str, document: object) -> Request:
    return Request("POST", path, JSON, json.dumps(document, separators=(",", ":")).encode())


class HttpApi:
    def login(self, user: str, password: str) -> Request:
        return post("/v1/auth/login", {"name": user, "password": password})

    def put(self, key: str, value: bytes) -> Request:
        return Request("PUT", f"/v1/kv/{key}", {}, value)

    def put_all(self, keys: list[str]) -> Request:
        return post("/v1/txn", {"then": [{"put": {"key": key, "value": ""}} for key in keys]})

    def get(self, key: str) -> Request:
        return Request("GET", f"/v1/kv/{key}", {})

    def get_prefix(self, prefix: str) -> Request:
        return Request("GET", f"/v1/kv?prefix={prefix}", {})

    def scan(self, prefix: str) -> Request:
        return post("/v1/txn", {"compare": [{"prefix": prefix, "target": "version", "relation": ">", "operand": 0}] * 128})

    def watch(self, key: str) -> Request:
        return Request("GET", f"/v1/watch?key={key}", {})

    def grant(self) -> Request:
        return post("/v1/leases", {"ttl_seconds": LEASE_SECONDS})

    def renew(self, lease: int) -> Request:
        return Request("POST", f"/v1/leases/{lease:016x}/keepalive", {})

    def snapshot(self) -> Request:
        return Request("GET", "/v1/snapshot", {})

    def token(self, response: bytes) -> str:
        return json.loads(response)["token"]

    def revision(self, response: bytes) -> int:
        return json.loads(response)["revision"]

    def lease(self, response: bytes) -> int:
        return int(json.loads(response)["lease"], 16)

    def ttl(self, response: bytes) -> int:
        return json.loads(response)["ttl_seconds"]

    def shown(self, value: bytes) -> bytes:
        """How a value of letters and digits appears in a response."""
        return value


class Grpc:
    def request(self, method: str, _path: str, message: Message, is_open: bool = False) -> Request:
        body = protobuf(message)
        headers = {"content-type": "application/grpc", "te": "trailers"}
        return Request("POST", f"/etcdserverpb.{method}", headers, len(body).to_bytes(5) + body, is_open)

    def field(self, response: bytes, *path: tuple[int, str]) -> Any:
        value: Any = response[5:]
        for number, _ in path:
            value = fields(value).get(number, 0)
        return value.decode() if isinstance(value, bytes) else value

    def login(self, user: str, password: str) -> Request:
        return self.request("Auth/Authenticate", "auth/authenticate", [(1, "name", user), (2, "password", password)])

    def put(self, key: str, value: bytes) -> Request:
        return self.request("KV/Put", "kv/put", [(1, "key", key.encode()), (2, "value", value)])

    def put_all(self, keys: list[str]) -> Request:
        puts = tuple([(2, "request_put", [(1, "key", key.encode())])] for key in keys)
        return self.request("KV/Txn", "kv/txn", [(2, "success", puts)])

    def get(self, key: str) -> Request:
        return self.request("KV/Range", "kv/range", [(1, "key", key.encode())])

    def get_prefix(self, prefix: str) -> Request:
        return self.request("KV/Range", "kv/range", [(1, "key", prefix.encode()), (2, "range_end", f"{prefix}~".encode())])

    def scan(self, prefix: str) -> Request:
        exists = [(1, "result", 1), (3, "key", prefix.encode()), (4, "version", 0), (64, "range_end", f"{prefix}~".encode())]
        return self.request("KV/Txn", "kv/txn", [(1, "compare", (exists,) * 128)])

    def watch(self, key: str) -> Request:
        return self.request("Watch/Watch", "watch", [(1, "create_request", [(1, "key", key.encode())])], is_open=True)

    def progress(self) -> Request:
        return self.request("Watch/Watch", "watch", [(3, "progress_request", [])], is_open=True)

    def grant(self) -> Request:
        return self.request("Lease/LeaseGrant", "lease/grant", [(1, "TTL", LEASE_SECONDS)])

    def renew(self, lease: int) -> Request:
        return self.request("Lease/LeaseKeepAlive", "lease/keepalive", [(1, "ID", lease)])

    def snapshot(self) -> Request:
        return self.request("Maintenance/Snapshot", "maintenance/snapshot", [])

    def token(self, response: bytes) -> str:
        return self.field(response, (2, "token"))

    def revision(self, response: bytes) -> int:
        return int(self.field(response, (1, "header"), (3, "revision")))

    def lease(self, response: bytes) -> int:
        return int(self.field(response, (2, "ID")))

    def ttl(self, response: bytes) -> int:
        return int(self.field(response, (3, "TTL")))

    def shown(self, value: bytes) -> bytes:
        return value


class Gateway(Grpc):
    def request(self, _method: str, path: str, message: Message, is_open: bool = False) -> Request:
        # The gateway reads the whole body before it responds, so no request stays open.
        return post(f"/v3/{path}", protojson(message))

    def field(self, response: bytes, *path: tuple[int, str]) -> Any:
        value = json.loads(response)
        if "error" in value:
            raise wire.Refused("error", response.decode())
        value = value.get("result", value)
        for _, name in path:
            value = value.get(name, 0)
        return value

    def shown(self, value: bytes) -> bytes:
        return base64.b64encode(value)


def protobuf(message: Message) -> bytes:
    parts = []
    for number, _, values in message:
        for value in values if isinstance(values, tuple) else [values]:
            if isinstance(value, int):
                parts += [varint(number << 3), varint(value)]
            else:
                data = protobuf(value) if isinstance(value, list) else value.encode() if isinstance(value, str) else value
                parts += [varint(number << 3 | 2), varint(len(data)), data]
    return b"".join(parts)


def fields(message: bytes) -> dict[int, int | bytes]:
    source, found = io.BytesIO(message), {}
    while source.tell() < len(message):
        tag, number = read_varint(source), read_varint(source)
        found[tag >> 3] = source.read(number) if tag & 7 == 2 else number
    return found


def protojson(value: Any) -> Any:
    if isinstance(value, list):
        return {name: protojson(inner) for _, name, inner in value}
    if isinstance(value, tuple):
        return [protojson(each) for each in value]
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value


class Protocol(NamedTuple):
    name: str
    api: HttpApi | Grpc
    is_multiplexed: bool

    async def connect(self, port: int, reads: bool = True) -> wire.Connection:
        ends = await wire.connect(port, reads)
        if self.is_multiplexed:
            return wire.Http2(*ends, reads)
        return wire.WebSocket(*ends) if self is WEBSOCKET else wire.Http1(*ends)


HTTP1 = Protocol("http1", HttpApi(), False)
H2C = Protocol("h2c", HttpApi(), True)
GRPC = Protocol("grpc", Grpc(), True)
GATEWAY = Protocol("gateway", Gateway(), False)
GATEWAY_H2C = Protocol("gateway-h2c", Gateway(), True)
WEBSOCKET = Protocol("websocket", Gateway(), False)

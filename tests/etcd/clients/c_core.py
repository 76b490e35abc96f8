"""Uses a cluster through gRPC's C core, with a list of addresses as the target. endpoints_test.go runs it.

usage: c_core.py HOST:PORT...
"""

import sys

import grpc

PATIENCE = 60


def field(number, value):
    """Encodes a short field of Protocol Buffers, so that no generated code is needed."""
    return bytes([number << 3 | 2, len(value)]) + value


def use(policy, compression):
    key = f"{policy}/{compression.name}".encode()
    options = [("grpc.lb_policy_name", policy), ("grpc.enable_http_proxy", 0)]
    with grpc.insecure_channel("ipv4:" + ",".join(sys.argv[1:]), options, compression) as channel:
        put, read = (channel.unary_unary(f"/etcdserverpb.KV/{method}") for method in ("Put", "Range"))
        responses = channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([field(1, field(1, key))]), timeout=PATIENCE)
        next(responses)
        for turn in range(30):
            # The library sends a message as it is unless compression makes it shorter.
            value = b"%03d" % turn + b"x" * 100
            put(field(1, key) + field(2, value), timeout=PATIENCE)
            assert value in read(field(1, key), timeout=PATIENCE)
            assert value in next(responses)
        responses.cancel()


for policy in ("pick_first", "round_robin"):
    for compression in (grpc.Compression.NoCompression, grpc.Compression.Gzip):
        use(policy, compression)

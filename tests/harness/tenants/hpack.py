"""HTTP/2 header blocks (RFC 7541) with ASCII text and no dynamic table."""

import functools
import io
import re

# The Huffman code is canonical, so the symbols of each length determine it.
SYMBOLS = {5: "012aceiost", 6: " %-./3456789=A_bdfghlmnpru", 7: ":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz", 8: "&*,;XZ", 10: '!"()?',
           11: "'+|", 12: "#>", 13: "\0$@[]~", 14: "^}", 15: "<`{", 19: "\\"}
# No other entry of the static table is of interest.
STATUSES = {8: "200", 9: "204", 10: "206", 11: "304", 12: "400", 13: "404", 14: "500"}


def huffman_codes() -> dict[str, str]:
    codes, code = {}, 0
    for length in range(1, max(SYMBOLS) + 1):
        code <<= 1
        for symbol in SYMBOLS.get(length, ""):
            codes[f"{code:0{length}b}"] = symbol
            code += 1
    return codes


CODES = huffman_codes()
ANY_CODE = re.compile("|".join(CODES))


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(source: io.BytesIO) -> int:
    byte = source.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_varint(source) << 7


def literal(text: str) -> bytes:
    return (bytes([len(text)]) if len(text) < 127 else b"\x7f" + varint(len(text) - 127)) + text.encode()


def encode(headers: dict[str, str]) -> bytes:
    return b"".join(b"\0" + literal(name) + literal(value) for name, value in headers.items())


def read_integer(source: io.BytesIO, first: int, mask: int) -> int:
    return mask + read_varint(source) if first & mask == mask else first & mask


def read_text(source: io.BytesIO) -> str:
    first = source.read(1)[0]
    data = source.read(read_integer(source, first, 127))
    if first < 128:
        return data.decode()
    return "".join(CODES[code] for code in ANY_CODE.findall("".join(f"{byte:08b}" for byte in data)))


@functools.lru_cache
def decode(block: bytes) -> dict[str, str]:
    """Returns the status, and the headers whose names are not in the static table."""
    source, headers = io.BytesIO(block), {}
    while byte := source.read(1):
        first = byte[0]
        if first & 128:
            if (index := read_integer(source, first, 127)) in STATUSES:
                headers[":status"] = STATUSES[index]
        elif first >> 5 == 1:
            read_integer(source, first, 31)
        else:
            index = read_integer(source, first, 63 if first & 64 else 15)
            name = read_text(source) if index == 0 else ":status" if index in STATUSES else None
            value = read_text(source)
            if name:
                headers[name] = value
    return headers

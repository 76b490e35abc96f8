"""Decides whether a program that relies on a recorded result still works with another one."""

import difflib
import json
import re
from typing import Any

# A server-sent event has its document behind a prefix.
DOCUMENT = re.compile(r"(data: ?|)([{\[].*)", re.DOTALL)


def differences(recorded: dict[str, Any], found: dict[str, Any]) -> list[str]:
    """Returns what has changed. A new JSON field or header is no change."""
    rest = {name: value for name, value in recorded.items() if name != "output"}
    return [*changed_values(rest, found, ""), *changed_output(recorded["output"], found["output"])]


def changed_values(recorded: Any, found: Any, path: str) -> list[str]:
    if isinstance(recorded, dict) and isinstance(found, dict):
        changes = []
        for name, value in recorded.items():
            changes += changed_values(value, found[name], f"{path}.{name}") if name in found else [f"{path}.{name} is missing"]
        return changes
    if isinstance(recorded, list) and isinstance(found, list) and len(recorded) == len(found):
        pairs = enumerate(zip(recorded, found, strict=True))
        return [change for at, (old, new) in pairs for change in changed_values(old, new, f"{path}[{at}]")]
    # In Python, 1 equals both True and 1.0.
    if type(recorded) is type(found) and recorded == found:
        return []
    return [f"{path} was {json.dumps(recorded)}, and is {json.dumps(found)}"]


def parsed(text: str) -> Any:
    """Returns a text with its JSON as a value. The ends stay, because a script may rely on a prefix or the last line break."""
    if found := DOCUMENT.fullmatch(text):
        try:
            return {"prefix": found[1], "json": json.loads(found[2]), "end": text[len(text.rstrip()) :]}
        except ValueError:
            pass
    return text


def changed_output(recorded: list[str], found: list[str]) -> list[str]:
    # An indented document may gain lines. All other output is read line by line, so a document must stay on its line.
    if recorded[:1] == found[:1] and recorded[:1] in (["{"], ["["]):
        return changed_values(parsed("\n".join(recorded)), parsed("\n".join(found)), "output")
    if len(recorded) == len(found):
        return changed_values([parsed(line) for line in recorded], [parsed(line) for line in found], "output")
    return [line for line in difflib.unified_diff(recorded, found, n=0, lineterm="") if not line.startswith(("---", "+++"))]

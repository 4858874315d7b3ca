"""Usage: protobuf_peer.py write|check DIRECTORY SEEDS. Each seed gets a folder."""

import json
import sys
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from random import Random
from typing import Any

import spelling
from google.protobuf import (
    any_pb2,
    descriptor_pb2,
    descriptor_pool,
    duration_pb2,
    message_factory,
    struct_pb2,
    timestamp_pb2,
    wrappers_pb2,
)
from spelling import Pair

IMPORTS = [module.DESCRIPTOR.name for module in (any_pb2, duration_pb2, struct_pb2, timestamp_pb2, wrappers_pb2)]
KEYS = ["bool", "string"] + [f"{kind}{bits}" for kind in ("int", "uint", "sint", "fixed", "sfixed") for bits in (32, 64)]
SCALARS = [*KEYS, "float", "double", "bytes"]
WELL_KNOWN = [f".google.protobuf.{name}" for name in ("Any", "Duration", "Struct", "Timestamp", "UInt64Value", "StringValue", "FloatValue")]
MESSAGES = ["M0", "M1", "M2"]
ENUM = {0: "ZERO", 1: "ONE", -5: "MINUS"}
DEFAULTS = {"bool": False, "string": "", "bytes": "", "float": 0.0, "double": 0.0, "E": "ZERO"}


@dataclass
class Field:
    name: str
    number: int
    kind: str
    label: str
    key: str
    is_packed: bool

    @property
    def is_message(self) -> bool:
        return self.kind in MESSAGES + WELL_KNOWN


class Generator:
    """Makes one schema twice, as text and as a descriptor, since Python can't read the text."""

    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.file = descriptor_pb2.FileDescriptorProto(name=f"{seed}.proto", package=f"p{seed}", syntax=f"proto{2 + seed % 2}", dependency=IMPORTS)
        self.file.enum_type.add(name="E", value=[{"name": name, "number": number} for number, name in ENUM.items()])
        self.lines = [f'syntax = "{self.file.syntax}"; package p{seed};', *(f'import "{path}";' for path in IMPORTS)]
        self.lines += ["enum E {", *(f"{name} = {number};" for number, name in ENUM.items()), "}"]
        self.fields = {name: self.add_message(name) for name in MESSAGES}
        self.types = descriptor_pool.Default().AddSerializedFile(self.file.SerializeToString()).message_types_by_name

    def add_message(self, name: str) -> list[Field]:
        rng, message = self.rng, self.file.message_type.add(name=name, oneof_decl=[{"name": "choice"}])
        labels = ["oneof"] * 3 + rng.choices(["optional", "repeated", "map", "" if self.file.syntax == "proto3" else "optional"], k=9)
        numbers = rng.sample([*range(1, 20), 3000, 2**29 - 1], len(labels))
        fields = [
            Field(f"field_{number}", number, rng.choice([*SCALARS, *WELL_KNOWN, *MESSAGES, "E"]), label, rng.choice(KEYS), rng.random() < 0.5)
            for label, number in zip(labels, numbers, strict=True)
        ]
        lines = [self.add_field(message, field) for field in fields]
        self.lines += [f"message {name} {{ oneof choice {{", *lines[:3], "}", *lines[3:], "}"]
        return fields

    def declare(self, message: Any, name: str, number: int, kind: str) -> Any:
        declared = message.field.add(name=name, number=number, label="LABEL_OPTIONAL")
        if kind in SCALARS:
            declared.type = getattr(declared, "TYPE_" + kind.upper())
        else:
            declared.type = declared.TYPE_ENUM if kind == "E" else declared.TYPE_MESSAGE
            declared.type_name = kind if kind in WELL_KNOWN else f".{self.file.package}.{kind}"
        return declared

    def add_field(self, message: Any, field: Field) -> str:
        if field.label == "map":
            entry = message.nested_type.add(name=f"Field{field.number}Entry", options={"map_entry": True})
            self.declare(entry, "key", 1, field.key)
            self.declare(entry, "value", 2, field.kind)
            declared = self.declare(message, field.name, field.number, f"{message.name}.{entry.name}")
            declared.label = declared.LABEL_REPEATED
            return f"map<{field.key}, {field.kind}> {field.name} = {field.number};"

        declared, options = self.declare(message, field.name, field.number, field.kind), ""
        if field.label == "oneof":
            declared.oneof_index = 0
        elif field.label == "optional" and self.file.syntax == "proto3":
            declared.proto3_optional, declared.oneof_index = True, len(message.oneof_decl)
            message.oneof_decl.add(name="_" + field.name)
        elif field.label == "repeated":
            declared.label = declared.LABEL_REPEATED
            if not field.is_message and field.kind not in ("string", "bytes"):
                declared.options.packed, options = field.is_packed, f" [packed = {json.dumps(field.is_packed)}]"
        return f"{field.label.replace('oneof', '')} {field.kind} {field.name} = {field.number}{options};"

    def value(self, kind: str, depth: int) -> Pair:
        rng = self.rng
        match kind:
            case "bool":
                return (rng.random() < 0.5,) * 2
            case "string":
                return spelling.text(rng)
            case "bytes":
                return spelling.binary(rng, rng.choice([0, 2, 200]))
            case "float" | "double":
                return spelling.real(rng, 32 if kind == "float" else 64)
            case "E":
                number = rng.choice([*ENUM, 77 if self.file.syntax == "proto3" else 0])
                return number, ENUM.get(number, str(number))
            case _ if kind in MESSAGES:
                return self.message(kind, depth + 1)
            case _ if kind in WELL_KNOWN:
                return self.well_known(kind.split(".")[-1])
        return spelling.integer(rng, int(kind[-2:]), kind[0] in "is")

    def well_known(self, name: str) -> Pair:
        seconds, nanos = self.rng.randrange(1, 315_537_897_600), self.rng.choice([0, self.rng.randrange(10**9)])
        match name:
            case "Timestamp":
                at = datetime(1, 1, 1, tzinfo=UTC) + timedelta(seconds=seconds)
                return timestamp_pb2.Timestamp(seconds=int(at.timestamp()), nanos=nanos), f"{at.date()}T{at.time()}{spelling.fraction(nanos)}Z"
            case "Duration":
                sign = self.rng.choice([1, -1])
                clock = f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}{spelling.fraction(nanos)}"
                return duration_pb2.Duration(seconds=sign * seconds, nanos=sign * nanos), "-" * (sign < 0) + clock
            case "Struct":
                struct, content = struct_pb2.Struct(), {"a": [nanos, 0.5, None, [], {}], "": {"b": False, "c": spelling.text(self.rng)[0]}}
                struct.update(content)
                return struct, content
            case "Any":
                packed, (inner, spelled) = any_pb2.Any(), self.well_known("Timestamp")
                packed.Pack(inner)
                return packed, {"@type": packed.type_url, "value": spelled}
        value, spelled = self.value(name.removesuffix("Value").lower(), 0)
        return getattr(wrappers_pb2, name)(value=value), spelled

    def message(self, name: str, depth: int) -> Pair:
        values: dict[str, Any] = {}
        spelled: dict[str, Any] = {}
        chosen = self.rng.choice(self.fields[name][:4])

        for field in self.fields[name]:
            count = 0 if depth > 2 or field.label == "oneof" and field is not chosen else self.rng.choice([0, 1, 3])
            if field.label == "map":
                entries = {self.value(field.key, 0)[0]: self.value(field.kind, depth) for _ in range(count)}
                values[field.name] = {key: pair[0] for key, pair in entries.items()}
                spelled[field.name] = {key if isinstance(key, str) else json.dumps(key): pair[1] for key, pair in entries.items()}
            elif field.label == "repeated":
                pairs = [self.value(field.kind, depth) for _ in range(count)]
                values[field.name], spelled[field.name] = [pair[0] for pair in pairs], [pair[1] for pair in pairs]
            elif count > 0:
                values[field.name], spelled[field.name] = self.value(field.kind, depth)
            else:
                spelled[field.name] = None if field.label or field.is_message else DEFAULTS.get(field.kind, 0)
        return message_factory.GetMessageClass(self.types[name])(**values), spelled


def run(mode: str, folder: Path, seed: int) -> None:
    generator = Generator(seed)
    messages, spelled = map(list, zip(*(generator.message("M0", 0) for _ in range(15)), strict=True))

    if mode == "write":
        folder.mkdir()
        (folder / "text").write_text("\n".join(generator.lines))
        (folder / "descriptor").write_bytes(generator.file.SerializeToString())
        (folder / "peer.hex").write_text("".join(message.SerializeToString().hex() + "\n" for message in messages))
        spelling.write_lines(folder / "peer.jsonl", spelled)
        return

    for source in ("text", "descriptor"):
        spelling.check_lines(folder / f"{source}.jsonl", spelled)
        for line, want in zip((folder / f"{source}.hex").read_text().splitlines(), messages, strict=True):
            got = want.FromString(bytes.fromhex(line))
            assert got.SerializeToString(deterministic=True) == want.SerializeToString(deterministic=True), f"seed {seed}:\n got {got}\nwant {want}"
            assert len(line) == 2 * want.ByteSize(), f"seed {seed}: {line} is not as long as the peer's"


if __name__ == "__main__":
    for number in range(int(sys.argv[3])):
        run(sys.argv[1], Path(sys.argv[2], str(number)), number)

"""Lets a program write a file, and remembers what the file should hold."""
import csv
import io
import json
import uuid
from decimal import Decimal
from pathlib import Path
from urllib.parse import urlencode

from domains import build_table
from programs import FOLDERS
from values import Document, by_id, from_arrow, load_json, parse_moment, parse_span

# The programs show these types as text, because Arrow lacks them.
FROM_TEXT = {
    "numeric": Decimal,
    "interval": parse_span,
    "timetz": parse_moment,
    "uuid": lambda text: uuid.UUID(text).bytes,
    "jsonb": lambda text: Document(load_json(text)),
}


class Sample:
    """values has what the program held, and cells how it spelled that in CSV or JSON."""

    def __init__(self, program, kind, content, seed, draws):
        self.name, self.content = f"{program.name}-{content}.{kind}", content
        self.format = kind.split(".")[-1].replace("jsonl", "json")
        self.is_spark = program.name == "spark"
        self.has_rows = (program.name, kind) != ("pandas", "json")
        self.folders = ["city", "day"] if content == "folders" else []
        self.columns = FOLDERS if self.folders else [column for column in program.columns if self.format in column.formats]
        self.header = ["id"] + [column.name for column in self.columns if column.name not in self.folders]

        table, self.tested = build_table(self.columns, seed, draws if content == "drawn" else 0)
        frame = program.frame(table, self.columns)
        program.write(frame, kind, self.name, self.folders)
        self.pattern = f"{self.name}/**/*" if Path(self.name).is_dir() else self.name

        self.values = from_arrow(program.values(frame, self.columns))
        for column in self.columns:
            for row in self.values.values():
                if column.natural in FROM_TEXT and isinstance(row.get(column.name), str):
                    row[column.name] = FROM_TEXT[column.natural](row[column.name])

        self.cells = None if self.format == "parquet" or self.folders or not self.has_rows else by_id(self.read_cells(program))

    def read_cells(self, program):
        (path,) = Path(self.name).glob("part-*") if self.is_spark else [Path(self.name)]
        text = path.read_bytes().decode()
        if self.format == "csv":
            rows = program.read_csv(self.name, self.header) if self.is_spark else csv.DictReader(io.StringIO(text, newline=""))
            return [{name: cell or None for name, cell in row.items()} for row in rows]

        return load_json(text) if text[0] == "[" else [load_json(line) for line in text.splitlines()]

    def source(self):
        """Returns SRC of the copy, with the settings that the manual gives for such a file."""
        settings = {} if self.pattern == self.name else {"format": self.format.replace("json", "strict_json")}
        if self.folders and self.format != "parquet":
            settings["folder_fields"] = "true"
        if self.format == "csv":
            settings["csv.empty_as_null"] = "true"
        if self.format == "csv" and self.is_spark:
            settings |= {"csv.escape": "backslash", "csv.header": "false", "csv.columns": json.dumps(self.header, separators=(",", ":"))}
        return f"{self.pattern}?{urlencode(settings)}".rstrip("?")

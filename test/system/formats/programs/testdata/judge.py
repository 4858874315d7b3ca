"""Copies the files of real programs with mqbctl, in the current directory, and judges each value.

A value has one of these outcomes:

  equal       it is what the program held
  as written  it is what the CSV or JSON file says, and the copy had no type to read it by
  lost        it is what the file says, but the program held something else
  warned      it differs, and a warning names its column
  refused     its record is a dead letter that names its column
  changed     it differs, and mqb said nothing

All but the first two need a rule in exceptions.py. So does a copy that stops, or a file that a program can't read.
"""
import argparse
import itertools
import json
import re
import subprocess
import sys
import warnings
from collections import Counter, defaultdict, namedtuple
from pathlib import Path

import psycopg

from exceptions import RULES, find_rule
from programs import PROGRAMS
from samples import Sample
from values import by_id, decode_items, from_arrow, load_json, same

Copy = namedtuple("Copy", "failed output refusals")
SPARK_SETTING = "compatibility=spark"
TARGETS = {
    "file": "{}.parquet",
    "folder": "{}/?format=parquet",
    "spark file": "{}.parquet?" + SPARK_SETTING,
    "spark folder": "{}/?format=parquet&" + SPARK_SETTING,
    "spark sorted folder": '{}/?format=parquet&folders=["town=city"]&' + SPARK_SETTING,
}

# Without --full, a sample has one target for its file, and one for the way back from PostgreSQL.
QUICK_TARGETS = {"edges": ("file", "spark folder"), "drawn": ("spark folder", "file"), "folders": ("folder", "spark sorted folder")}


class Judge:
    def __init__(self, options):
        self.options = options
        self.programs = [PROGRAMS[name]() for name in options.programs]
        self.db = psycopg.connect(options.postgres, autocommit=True)
        self.names = (f"copy{number}" for number in itertools.count())
        self.counts, self.used_rules, self.failures = defaultdict(Counter), Counter(), defaultdict(list)

    def run(self, *args):
        return subprocess.run([self.options.mqbctl, "copy", *args], capture_output=True, text=True)

    def copy(self, *args):
        letters = Path(next(self.names) + ".jsonl")
        run = self.run(*args, "--dlq", letters)

        refusals = {}
        for letter in map(json.loads, letters.read_bytes().splitlines() if letters.exists() else []):
            payload, metadata = letter.get("payload"), letter["metadata"]
            row = payload["id"] if isinstance(payload, dict) else metadata["mqb.dlq.ordinal"]
            refusals[int(row)] = metadata["mqb.dlq.error"]
        return Copy(run.returncode != 0, run.stderr, refusals)

    def table_url(self, table):
        return f"{self.options.postgres}{'&' if '?' in self.options.postgres else '?'}table={table}"

    def load(self, sample, trip, table, *args):
        copy = self.copy(sample.source(), *args)
        is_empty = copy.failed or len(copy.refusals) == len(sample.values)
        rows = [] if is_empty else [load_json(text) for (text,) in self.db.execute(f"SELECT row_to_json(r)::text FROM {table} r")]
        return self.compare(sample, trip, sample.values, copy, by_id(rows))

    def export(self, sample, trip, expected, target, source, *flags):
        destination = TARGETS[target].format(next(self.names))
        copy = self.copy(source, destination, *flags)

        for reader in self.programs:
            # Spark may refuse the file only if the copy has named the setting.
            if reader.name == "spark" and "spark" not in target and "compatibility" in copy.output:
                continue

            name = f"{trip}{target} > {reader.name}"
            try:
                rows = {} if copy.failed else from_arrow(reader.read(destination.split("?")[0].rstrip("/")))
            except Exception as error:
                self.record(sample, name, "unreadable", "", destination, str(error))
                continue

            if "sorted" in target:
                rows = {row: values | {"city": values.get("town")} for row, values in rows.items()}
            self.compare(sample, name, expected, copy, rows)

    def check(self, sample):
        natural, created = next(self.names), next(self.names)
        self.db.execute(f"CREATE TABLE {natural} (id int PRIMARY KEY, " + ", ".join(f'"{c.name}" {c.natural}' for c in sample.columns) + ")")
        if not sample.has_rows:
            run = self.run(sample.source(), self.table_url(natural) + "&columns=auto")
            self.record(sample, "natural", "stopped" if run.returncode else "changed", "", None, run.stderr)
            return

        spelling = "&bytes=base64" if sample.is_spark and sample.format == "json" else ""
        stored = self.load(sample, "natural", natural, self.table_url(natural) + "&columns=auto" + spelling)
        self.load(sample, "create", created, self.table_url(created), "--create")

        targets = [target for target in TARGETS if sample.folders or "sorted" not in target]
        direct, back = QUICK_TARGETS[sample.content]
        for target in targets if self.options.full else [direct]:
            self.export(sample, "", sample.values, target, sample.source())

        if stored and (self.options.full or sample.format == "parquet"):
            self.db.execute(f"DELETE FROM {natural} WHERE id <> ALL(%s)", [list(stored)])
            for target in targets if self.options.full else [back]:
                self.export(sample, "postgres > ", stored, target, self.table_url(natural) + "&cursor_column=id", "--drain")

    def compare(self, sample, trip, expected, copy, rows):
        """Records the outcome of each value, and returns the rows that arrived equal."""
        if copy.failed:
            self.record(sample, trip, "stopped", "", None, copy.output)
            return {}
        if sorted([*rows, *copy.refusals]) != sorted(expected):
            self.record(sample, trip, "miscounted", "id", len(expected), f"{len(rows)} rows and {len(copy.refusals)} dead letters")
            return {}

        for row, reason in copy.refusals.items():
            column = sample.tested[row]
            self.record(sample, trip, "refused" if re.search(rf'(field|column) "?{column}\b', reason) else "unnamed", column, expected[row].get(column), reason)

        if trip == "create" and sample.cells and "" in sample.cells[0]:
            for row, values in rows.items():
                if values.get("_unnamed") != row:
                    self.record(sample, trip, "changed", "the index of pandas", row, values.get("_unnamed"))

        equal, names = {row: expected[row] for row in rows}, set(sample.tested)
        for row, values in rows.items():
            for column in names & {sample.tested[row], *values, *expected[row]}:
                want, got = expected[row].get(column), values.get(column)
                outcome = "equal" if same(want, got) else explain(sample, trip, copy, row, column, got)
                if outcome != "equal":
                    equal.pop(row, None)
                if outcome not in ("equal", "as written") or column == sample.tested[row]:
                    self.record(sample, trip, outcome, column, want, got)
        return equal

    def record(self, sample, trip, outcome, column, want, got):
        trip = f"{sample.name} > {trip}"
        self.counts[re.sub(r"-\w+\.", " ", sample.name)][outcome] += 1
        if outcome in ("equal", "as written"):
            return

        if rule := find_rule(outcome, trip, column, want, got):
            self.used_rules[rule] += 1
        else:
            self.failures[outcome, column, sample.name].append((trip, want, got))

    def report(self):
        for name, counts in [*self.counts.items(), ("all", sum(self.counts.values(), Counter()))]:
            print(f"{name}: " + ", ".join(f"{count} {outcome}" for outcome, count in counts.most_common()))
        for rule, count in self.used_rules.most_common():
            print(f"{count:6} {rule.outcome}: {rule.why}")

        for (outcome, column, _), cases in sorted(self.failures.items()):
            trip, want, got = cases[0]
            print(f"FAIL {trip}: {column} is {outcome} (1 of {len(cases)}): want {want!r:.200}, got {got!r:.500}")

        unused = [rule for rule in RULES if self.options.full and rule not in self.used_rules]
        for rule in unused:
            print(f"FAIL no value needs this rule: {rule.why}")
        return not self.failures and not unused


def explain(sample, trip, copy, row, column, got):
    """Returns the outcome of a value that differs from the program's."""
    want = sample.values[row].get(column)
    if sample.cells and not trip.startswith("postgres"):
        cell = sample.cells[row].get(column)
        is_same_text = sample.format == "csv" and cell == str(got)
        if is_same_text or same(cell, got) or same(cell, got, like=want) or same(cell, decode_items(got)):
            return "lost" if trip == "natural" else "as written"

    # The warning about Spark names columns too, but says nothing about their values.
    is_named = re.search(rf'^warning: (?!.*compatibility).*"{column}\b', copy.output, re.MULTILINE)
    return "warned" if is_named else "changed"


def parse_options():
    parser = argparse.ArgumentParser()
    parser.add_argument("--mqbctl", required=True)
    parser.add_argument("--postgres", required=True, help="the URL of an empty database")
    parser.add_argument("--seed", default="1")
    parser.add_argument("--draws", type=int, default=3, help="drawn values of each type")
    parser.add_argument("--full", action="store_true", help="write all samples to all targets, and fail if a rule is unused")
    parser.add_argument("programs", nargs="+", choices=PROGRAMS)
    return parser.parse_args()


def main():
    warnings.simplefilter("ignore")
    options = parse_options()
    judge = Judge(options)

    for program in judge.programs:
        for content in QUICK_TARGETS:
            for kind in program.folder_formats if content == "folders" else program.formats:
                if options.full or content == "edges" or "json" not in kind:
                    judge.check(Sample(program, kind, content, options.seed, options.draws))
    return 0 if judge.report() else 1


if __name__ == "__main__":
    sys.exit(main())

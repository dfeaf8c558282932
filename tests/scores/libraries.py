"""Writes data files with pandas, pyarrow and `datasets` into the working directory, and prints as JSON what those
libraries read back. It runs in the environment `scores-libraries`, without a network."""

import base64
import datetime
import decimal
import json
import math
import random
import sys
import uuid

import datasets
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
from human_eval.data import write_jsonl
from human_eval.evaluation import estimate_pass_at_k

dice = random.Random(int(sys.argv[1]))
TEXTS = ["", " a ", "é🚀", 'say "hi"', "a,b;c\td", "x\r\ny", "x\ny\n", "x\ry", "007", "NaN", "\\", "\ufeffa"]
DAY = datetime.datetime(2024, 2, 29, 1, 2, 3, 456789)
SCALARS = {
    pa.string(): TEXTS,
    pa.large_string(): TEXTS,
    pa.bool_(): [True, False],
    pa.int8(): [-128, 127],
    pa.int64(): [-(2**63), 2**63 - 1, 0],
    pa.uint32(): [2**32 - 1],
    pa.uint64(): [2**64 - 1],
    pa.float16(): [0.1, -2.0],
    pa.float32(): [0.1, math.nan],
    pa.float64(): [0.1 + 0.2, 1e300, 5e-324, math.nan, math.inf, -math.inf],
    pa.decimal128(5, 3): [decimal.Decimal("-0.005"), decimal.Decimal("12.500")],
    pa.decimal256(50, 0): [decimal.Decimal(-(10**49) - 1)],
    pa.binary(): [b"", b"\x00\xff"],
    pa.date32(): [datetime.date.min, datetime.date.max],
    pa.time64("us"): [DAY.time()],
    pa.timestamp("us"): [DAY, DAY.replace(year=1904)],
    pa.timestamp("ns", "UTC"): [DAY],
    pa.null(): [None],
}


def random_type(depth):
    match dice.choice(["list", "struct", "map"]) if depth else None:
        case "list":
            return pa.list_(random_type(depth - 1))
        case "struct":
            return pa.struct({name: random_type(dice.randrange(depth)) for name in "abc"[: dice.randint(1, 3)]})
        case "map":
            return pa.map_(dice.choice([pa.string(), pa.int8()]), random_type(depth - 1))
    return dice.choice(list(SCALARS))


def random_value(kind):
    if dice.random() < 0.2:
        return None
    if pa.types.is_map(kind):
        return [(key, random_value(kind.item_type)) for key in dice.sample(SCALARS[kind.key_type], dice.randrange(3))]
    if pa.types.is_list(kind):
        return [random_value(kind.value_type) for _ in range(dice.randrange(4))]
    if pa.types.is_struct(kind):
        return {field.name: random_value(field.type) for field in kind}
    return dice.choice(SCALARS[kind])


def random_table(kinds, rows):
    return pa.table({f"c{at}": pa.array([random_value(it) for _ in range(rows)], it) for at, it in enumerate(kinds)})


def as_exported(value):
    """Converts a value that has no JSON type to the representation that the documentation promises."""
    match value:
        case dict():
            return {name: as_exported(inner) for name, inner in value.items()}
        case list():
            return [as_exported(inner) for inner in value]
        case float() if not math.isfinite(value):
            return json.dumps(value)
        case bytes():
            return base64.b64encode(value).decode()
        case datetime.date() | datetime.time():
            return value.isoformat().replace("+00:00", "Z")
        case decimal.Decimal():
            return json.loads(str(value))
        case uuid.UUID():
            return str(value)
    return value


def by_pyarrow():
    def read(name):
        return name, pq.read_table(name).to_pylist(maps_as_pydicts="strict")

    for compression in ["snappy", "zstd", "gzip", "brotli", "lz4", "none"]:
        table = random_table([*SCALARS, *(random_type(dice.randint(1, 4)) for _ in range(12))], 60)
        flags = ["use_dictionary", "use_compliant_nested_type", "store_decimal_as_integer", "write_page_checksum"]
        options = {flag: dice.random() < 0.5 for flag in flags} | {"data_page_version": dice.choice(["1.0", "2.0"])}
        options |= {"row_group_size": 25, "data_page_size": 64, "write_batch_size": 4, "compression": compression}
        pq.write_table(table, f"{compression}.parquet", **options)
        yield read(f"{compression}.parquet")
    pq.write_table(random_table([pa.list_(pa.int8()), pa.string()], 2500), "batches.parquet")
    yield read("batches.parquet")
    schema = pa.schema([pa.field("at", pa.timestamp("us"), nullable=False), pa.field("id", pa.uuid())])
    table = pa.table({"at": [DAY], "id": [dice.randbytes(16)]}, schema)
    pq.write_table(table, "spark.parquet", use_deprecated_int96_timestamps=True)
    yield read("spark.parquet")
    table = pa.table({"id": range(6), "lang": ["c.py", "c++", "a/b"] * 2, "level": [2, 10] * 3})
    pq.write_to_dataset(table, "partitions", partition_cols=["lang", "level"])
    yield read("partitions")


def by_pandas():
    frame = pd.DataFrame({"id": range(len(TEXTS)), "answer": TEXTS, "tests": [[1, 2]] * len(TEXTS)})
    frame.astype({"answer": "category"}).to_parquet("frame.parquet")
    yield "frame.parquet", json.loads(pd.read_parquet("frame.parquet").to_json(orient="records"))
    frame.set_axis(pd.RangeIndex(11, 11 + 2 * len(frame), 2, name="task")).to_parquet("indexed.parquet")
    yield "indexed.parquet", json.loads(pd.read_parquet("indexed.parquet").reset_index().to_json(orient="records"))
    for name, part in {"frame.json": frame, "shuffled.json": frame.sample(5, random_state=1)}.items():
        part.to_json(name)
        yield name, pd.read_json(name, dtype=False).to_dict("records")
    for name, part in {"frame.csv": frame, "answers.csv": frame[["answer"]]}.items():
        part.to_csv(name, index=False, lineterminator="\r\n")
        yield name, pd.read_csv(name, dtype=str, keep_default_na=False).to_dict("records")


def by_datasets():
    rows = [{"id": n, "text": text, "meta": {"tags": TEXTS[:n], "level": n or None}} for n, text in enumerate(TEXTS)]
    whole = datasets.Dataset.from_list(rows)
    for index in range(3):
        whole.shard(3, index).to_parquet(f"shards/test-{index:05}-of-00003.parquet")
        whole.shard(3, index).to_json(f"lines/{index}.jsonl")
    for name, kind in {"shards": "parquet", "lines": "json"}.items():
        yield name, datasets.load_dataset(kind, data_files=f"{name}/*", split="train").to_list()


def by_human_eval():
    tasks = {f"HumanEval/{n}": [dice.random() < 0.4 for _ in range(3 + n)] for n in range(4)}
    samples = [{"task_id": task, "completion": json.dumps(passes)} for task, own in tasks.items() for passes in own]
    dice.shuffle(samples)
    write_jsonl("samples.jsonl", samples)
    counts = [len(own) for own in tasks.values()]
    passed = [sum(own) for own in tasks.values()]
    return {k: estimate_pass_at_k(counts, passed, k).mean() for k in (1, 2, 3)}


files = dict([*by_pyarrow(), *by_pandas(), *by_datasets()])
print(json.dumps({"files": as_exported(files), "pass_at_k": by_human_eval()}))

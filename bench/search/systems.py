"""How each system loads the documents and is asked for the nearest ten.

All graphs have M = 16 and a construction width of 200.
"""

import signal
import struct
import subprocess
import time
from contextlib import suppress
from pathlib import Path

from load import PostgresConnection, RespConnection, execute_prepared, message
from search.peers import Peer
from support import HOST, cpu_seconds, encode, wait_until
from support.differential import fields

NEIGHBORS = 10
BATCH = 200
INDEXING_TIMEOUT_S = 3600
GROUPS = 100


def number_of(document):
    """Spreads the documents evenly over 0 to 99,999, in another order than that of their keys."""
    return document * 7919 % 100_000


class System:
    def __init__(self, name, server):
        self.name, self.server = name, server

    def start(self):
        self.server.launch().connect()

    def close(self):
        getattr(self.server, "close", self.server.stop)()

    def connect(self, _width=None):
        return RespConnection(self.server.port)

    def write(self, commands):
        client = self.server.client()
        for start in range(0, len(commands), BATCH):
            client.pipeline(commands[start : start + BATCH])

    def by_process(self, read):
        """Reads a number of the server's process and of each of its descendants."""
        pending, numbers = [self.server.process.pid], {}
        for process in pending:
            # PostgreSQL's process for a closed connection can end at any moment.
            with suppress(FileNotFoundError, ProcessLookupError):
                numbers[process] = read(process)
                for children in Path(f"/proc/{process}/task").glob("*/children"):
                    pending += map(int, children.read_text().split())
        return numbers

    def cpu_seconds(self):
        return self.by_process(cpu_seconds)

    def cpu_seconds_since(self, before):
        return sum(now - before.get(it, 0) for it, now in self.cpu_seconds().items())

    def wait_until_indexed(self, count):
        client, deadline = self.server.client(), time.monotonic() + INDEXING_TIMEOUT_S
        while not self.is_indexed(client, count):
            if time.monotonic() > deadline:
                raise SystemExit(f"{self.name} has not finished indexing in {INDEXING_TIMEOUT_S} s")
            time.sleep(0.05)

    def memory_mib(self):
        """The proportional set size, which counts memory that processes share only once."""

        def kib(process):
            summary = Path(f"/proc/{process}/smaps_rollup").read_text()
            return int(summary.split("Pss:")[1].split()[0])

        return sum(self.by_process(kib).values()) / 1024


class Search(System):
    """FerricStore or Redis Stack."""

    def load(self, vectors):
        options = f"TYPE FLOAT32 DIM {vectors.shape[1]} DISTANCE_METRIC COSINE M 16"
        schema = f"id TAG group TAG n NUMERIC SORTABLE v VECTOR HNSW 10 {options}"
        self.write([f"FT.CREATE i PREFIX 1 d: SCHEMA {schema} EF_CONSTRUCTION 200".split()])
        self.put(vectors)
        self.wait_until_indexed(len(vectors))

    def put(self, vectors):
        self.write(
            [
                ("HSET", f"d:{at}", "id", f"id{at}", "group", f"g{at % GROUPS}")
                + ("n", number_of(at), "v", vector.tobytes())
                for at, vector in enumerate(vectors)
            ]
        )

    def is_indexed(self, client, count):
        info = fields(client("FT.INFO", "i"))
        state = [int(info.get(name, 0)) for name in ("num_docs", "indexing", "graph_backlog")]
        return state == [count, 0, 0]

    def nearest(self, vector, width):
        query = f"*=>[KNN {NEIGHBORS} @v $q EF_RUNTIME {width}]"
        options = ["NOCONTENT", "DIALECT", 2, "PARAMS", 2, "q", vector.tobytes()]
        return encode(["FT.SEARCH", "i", query, *options])

    def documents(self, reply):
        return [int(key[2:]) for key in reply[1:]]


class VectorSets(System):
    """FerricStore or Redis 8, with the default quantization to 8 bits."""

    def load(self, vectors):
        self.put(vectors)
        self.wait_until_indexed(len(vectors))

    def is_indexed(self, client, count):
        """Both servers link a vector before they reply."""
        return client("VCARD", "v") == count

    def put(self, vectors):
        options = ("M", 16, "EF", 200)
        self.write(
            [("VADD", "v", "FP32", v.tobytes(), at, *options) for at, v in enumerate(vectors)]
        )

    def nearest(self, vector, width):
        return encode(["VSIM", "v", "FP32", vector.tobytes(), "COUNT", NEIGHBORS, "EF", width])

    def documents(self, reply):
        return list(map(int, reply))


class Postgres(Peer):
    """With enough buffers to hold the table and the graph."""

    def __init__(self, program):
        super().__init__()
        create = [
            Path(program).with_name("initdb"),
            "-D",
            self.directory,
            "-U",
            "postgres",
            "--auth=trust",
        ]
        subprocess.run(
            [*self.unprivileged, *create], check=True, stdout=subprocess.DEVNULL, cwd="/"
        )
        self.command = [*self.unprivileged, program, "-D", self.directory, "-h", HOST]
        self.command += ["-p", self.port, "-k", "", "--shared_buffers=1GB"]
        self.command += ["--maintenance_work_mem=1GB"]

    def stop(self, how=signal.SIGINT):
        super().stop(how)


class Pgvector(System):
    def start(self):
        self.server.launch()
        wait_until("PostgreSQL serves", lambda: PostgresConnection(self.server.port))

    def connect(self, width=None):
        connection = PostgresConnection(self.server.port)
        connection.run(f"SET hnsw.ef_search = {width}")
        connection.prepare(f"SELECT id FROM d ORDER BY v <=> $1 LIMIT {NEIGHBORS}")
        return connection

    def load(self, vectors):
        connection = PostgresConnection(self.server.port)
        connection.run(
            f"CREATE EXTENSION vector; CREATE TABLE d (id int, v vector({vectors.shape[1]}))"
        )
        rows = [b"PGCOPY\n\xff\r\n\0" + bytes(8)]
        for at, vector in enumerate(map(self.binary, vectors)):
            rows.append(struct.pack("!hiii", 2, 4, at, len(vector)) + vector)
        copy = message(b"Q", b"COPY d FROM STDIN BINARY\0")
        connection.call(copy + b"".join(message(b"d", row) for row in rows) + message(b"c"))
        options = "m = 16, ef_construction = 200"
        connection.run(f"CREATE INDEX ON d USING hnsw (v vector_cosine_ops) WITH ({options})")
        connection.run("VACUUM ANALYZE d")
        connection.run("CHECKPOINT")

    @staticmethod
    def binary(vector):
        return struct.pack("!hh", len(vector), 0) + vector.astype(">f4").tobytes()

    def nearest(self, vector, _width):
        return execute_prepared(self.binary(vector))

    def documents(self, reply):
        return list(map(int, reply))

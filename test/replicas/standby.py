"""A FerricStore server that follows another, with the methods of a `Replica`."""

import random

from migration.servers import Node
from support import Server, wait_until


class Standby(Node):
    def __init__(self, directory: str, source: Server, host: str) -> None:
        super().__init__(directory, source.program, "256mb")
        self.source = source
        self.launch().connect()("REPLICAOF", host, source.port)

    def catch_up(self) -> None:
        text = random.randbytes(8).hex()
        self.source.client()("SET", "marker", text)

        def is_current() -> bool:
            return self.status()["complete"] and self.client()("GET", "marker") == text

        wait_until("the standby has caught up", is_current)


def change_documents_and_sketches(source: Server, seed: int) -> None:
    """Random writes to the types that no plain replica holds. Some fail, which changes nothing."""
    generator = random.Random(seed)
    forms = [
        'JSON.SET j{k} $ {{"a":[1.0,-0.5e300],"o":{{}},"s":"{text}"}} NX',
        'JSON.SET j{k} $.o.m{small} ["{text}",{n}]',
        'JSON.MERGE j{k} $.o {{"m{small}":null,"n":{n}}}',
        'JSON.STRAPPEND j{k} $.s "{n}"',
        "JSON.ARRINSERT j{k} $..* 0 {n}",
        "JSON.ARRPOP j{k} $.a {small}",
        "JSON.NUMINCRBY j{k} $.a[*] 0.1",
        "JSON.DEL j{k} $.o.m{small}",
        "BF.INSERT b{k} CAPACITY 20 ERROR 1e-40 ITEMS {n} {n}a {n}b",
        "CF.INSERT c{k} CAPACITY 2000 ITEMS {n} {small}",
        "CF.DEL c{k} {small}",
        "CMS.INITBYDIM m{k} 500 3",
        "CMS.INCRBY m{k} {n} 3",
        "CMS.MERGE m{k} 1 m1",
        "TOPK.RESERVE k{k} 3 200 4 0.9",
        "TOPK.ADD k{k} {small} {n}",
        "TDIGEST.CREATE t{k}",
        "TDIGEST.ADD t{k} {n} {small} 0.5",
        "RENAME {kind}{k} {kind}{small}",
        "COPY {kind}{small} {kind}{k} REPLACE",
        "EXPIRE {kind}{k} 9999",
    ]
    commands = []
    for form in generator.choices(forms, k=400):
        k, small, n, length = (generator.randrange(it) for it in (2, 4, 9999, 3000))
        kind = generator.choice("jbcmkt")
        commands.append(form.format(k=k, small=small, n=n, kind=kind, text="x" * length).split())
    source.client().exchange([("SELECT", 15), *commands])

"""The vectors that are stored and queried."""

from pathlib import Path

import numpy
from numpy.random import Generator
from numpy.typing import NDArray
from systems import NEIGHBORS, System

Vectors = NDArray[numpy.float32]

QUERIES = 1000
CLUSTERS = 200
LATENT_DIMENSIONS = 32


def embeddings(random: Generator, count: int, file: Path) -> Vectors:
    vectors = numpy.load(file)
    if len(vectors) < count + QUERIES:
        raise SystemExit(f"{file} has enough for at most {len(vectors) - QUERIES:,} documents")
    return random.permutation(vectors)[: count + QUERIES]


def synthetic(random: Generator, count: int, dimensions: int) -> Vectors:
    centers = random.standard_normal((CLUSTERS, LATENT_DIMENSIONS), numpy.float32)
    projection = random.standard_normal((LATENT_DIMENSIONS, dimensions), numpy.float32)
    latent = centers[random.integers(CLUSTERS, size=count + QUERIES)]
    latent += 1.5 * random.standard_normal(latent.shape, numpy.float32)
    vectors = latent @ projection
    vectors += 2 * random.standard_normal(vectors.shape, numpy.float32)
    return vectors / numpy.linalg.norm(vectors, axis=1, keepdims=True)


class Data:
    """Documents and queries from one distribution, with each query's true neighbors."""

    def __init__(self, vectors: Vectors):
        self.vectors, self.queries = vectors[:-QUERIES], vectors[-QUERIES:]
        self.truth = [
            set(numpy.argpartition(-similarities, NEIGHBORS)[:NEIGHBORS].tolist())
            for batch in numpy.array_split(self.queries, 10)
            for similarities in batch @ self.vectors.T
        ]

    def replacement(self, random: Generator) -> "Data":
        """As if another model had embedded other texts: no old vector or link is of any use.

        Exchanging and reversing axes preserves all distances and errors of quantization, so the
        new vectors are exactly as hard to search as the old.
        """
        dimensions = self.vectors.shape[1]
        signs = random.choice(numpy.array([-1, 1], numpy.float32), dimensions)
        vectors = numpy.concatenate([random.permutation(self.vectors), self.queries])
        return Data(numpy.ascontiguousarray(vectors[:, random.permutation(dimensions)] * signs))

    def recall(self, system: System, width: int, count: int = QUERIES) -> float:
        connection, found = system.connect(width), 0
        for query, truth in zip(self.queries[:count], self.truth):
            reply = connection.call(system.nearest(query, width))
            found += len(truth & set(system.documents(reply)))
        return found / (count * NEIGHBORS)

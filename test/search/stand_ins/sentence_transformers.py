"""Replaces embedding models by hashed trigrams: texts are close if they share words.

A test that needs a real model's sense of meaning fails on both servers.
"""

import zlib

import numpy


class SentenceTransformer:
    def __init__(self, model, **_options):
        self.dimensions = 384 if "MiniLM" in model else 768

    def encode(self, texts, **_options):
        if isinstance(texts, str):
            return self.encode([texts])[0]
        vectors = numpy.zeros((len(texts), self.dimensions), numpy.float32)
        for vector, text in zip(vectors, texts):
            padded = f"  {text.lower()} ".encode()
            for start in range(len(padded) - 2):
                vector[zlib.crc32(padded[start : start + 3]) % self.dimensions] += 1
        return vectors / numpy.linalg.norm(vectors, axis=1, keepdims=True)

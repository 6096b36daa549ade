"""Writes embeddings of this machine's Debian package descriptions to a NumPy file."""

import subprocess
import sys
from pathlib import Path

import numpy
import onnxruntime
from huggingface_hub import hf_hub_download
from numpy.typing import NDArray
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"
DIMENSIONS = 384
MIN_TEXTS = 51_000
BATCH_TEXTS = 64


def descriptions() -> list[str]:
    """Distinct to the model, which ignores case: equal vectors would make recall ambiguous."""
    records = subprocess.run(["apt-cache", "dumpavail"], check=True, capture_output=True, text=True)
    fields = (line.partition(": ") for line in records.stdout.splitlines())
    names = ("Description", "Description-en")
    texts = {" ".join(text.lower().split()) for name, _, text in fields if name in names}
    if len(texts) < MIN_TEXTS:
        raise SystemExit(
            f"APT knows {len(texts):,} package descriptions, but {MIN_TEXTS:,} are needed. "
            "Run apt-get update, or pass --synthetic."
        )
    return sorted(texts)


def embed(texts: list[str]) -> NDArray[numpy.float32]:
    """The mean over each text's tokens, normalized, as sentence-transformers computes it."""
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.enable_padding()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)
    vectors = numpy.empty((len(texts), DIMENSIONS), numpy.float32)
    # A batch is padded to its longest text, so similar lengths go together.
    order = numpy.argsort([sum(tokenizer.encode(text).attention_mask) for text in texts])
    for start in range(0, len(texts), BATCH_TEXTS):
        rows = order[start : start + BATCH_TEXTS]
        batch = tokenizer.encode_batch([texts[row] for row in rows])
        mask = numpy.array([text.attention_mask for text in batch])
        inputs = {
            "input_ids": numpy.array([text.ids for text in batch]),
            "attention_mask": mask,
            "token_type_ids": numpy.zeros_like(mask),
        }
        sums = (model.run(None, inputs)[0] * mask[:, :, None]).sum(axis=1)
        vectors[rows] = sums / numpy.linalg.norm(sums, axis=1, keepdims=True)
    return vectors


def main() -> None:
    target = Path(sys.argv[1])
    texts = descriptions()
    print(f"Embedding {len(texts):,} package descriptions into {target}", flush=True)
    # An interrupted run must not leave a file that the next takes for complete.
    partial = target.with_suffix(".partial.npy")
    numpy.save(partial, embed(texts))
    partial.rename(target)


if __name__ == "__main__":
    main()

"""Real measurements, for the tests and the benchmark of time series."""

import csv
import sys
from datetime import UTC, datetime
from pathlib import Path

from support import run

PACKAGE = Path("target/compat/vega_datasets-0.9.0")
# Each table's station, and its columns with measurements.
TABLES = {
    "seattle-temps": ("seattle", ["temp"]),
    "sf-temps": ("san-francisco", ["temp"]),
    "seattle-weather": ("seattle", ["precipitation", "temp_max", "temp_min", "wind"]),
}


def measurements() -> dict[tuple[str, str], list[tuple[int, str]]]:
    """The samples of each station and quantity: hourly in 2010, or daily from 2012 to 2015.

    They are NOAA's public-domain weather data, as the Vega project has published them on PyPI.
    """
    if not PACKAGE.exists():
        pip = [sys.executable, "-m", "pip", "install", "--no-deps", "--only-binary", ":all:"]
        run(*pip, "--target", PACKAGE, "vega_datasets==0.9.0")
    series = {}
    for table, (station, quantities) in TABLES.items():
        text = (PACKAGE / f"vega_datasets/_data/{table}.csv").read_text()
        for row in csv.DictReader(text.splitlines()):
            time = datetime.fromisoformat(row["date"].replace("/", "-")).replace(tzinfo=UTC)
            for quantity in quantities:
                sample = (int(time.timestamp()) * 1000, row[quantity])
                series.setdefault((station, quantity), []).append(sample)
    return series

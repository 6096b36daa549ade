from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from search.peers import redis_stack
from support.machine import peer


@pytest.fixture
def stack():
    """Makes a Redis Stack with the given options. The test launches it."""
    folder = Path(peer("stack")).parents[1]
    with ExitStack() as cleanup:

        def make(*options):
            made = cleanup.enter_context(closing(redis_stack(folder)))
            made.command += options
            return made

        yield make

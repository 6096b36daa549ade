import pytest
from support.machine import peer


@pytest.fixture
def redis8(redis):
    """Makes a Redis 8.8 with the given options. The test launches it."""
    program = peer("redis")
    return lambda *options: redis(*options, program=program)

"""A real server answers as Redis does. `scripts/check differential` compares far more."""

import shlex

COMMANDS = """
    SET greeting hello EX 3600
    APPEND greeting ", world"
    GET greeting
    INCR greeting
    RPUSH jobs resize email
    BLMOVE jobs active LEFT RIGHT 1
    GET jobs
    HSET user name Ada
    HGETALL user
    SADD tags a b a
    ZADD scores 2.5 b 1 a
    ZRANGE scores 0 -1 WITHSCORES
    XADD events 1-1 kind login
    XRANGE events - +
    MULTI
    INCRBY visits 2
    LPOP jobs
    EXEC
    EVAL "return redis.call('INCR', KEYS[1])" 1 visits
    DBSIZE
"""


def test_replies_and_errors_are_those_of_redis(server, redis):
    ours = server().launch().connect()
    theirs = redis().launch().connect()
    for line in COMMANDS.strip().splitlines():
        command = shlex.split(line)
        assert repr(ours.exchange([command])) == repr(theirs.exchange([command])), line

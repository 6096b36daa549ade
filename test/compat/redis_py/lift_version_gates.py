"""A pytest plugin that makes redis-py's suite run every test, whatever version a server reports."""


def pytest_collection(session):
    session.config.REDIS_INFO["version"] = "99.0.0"

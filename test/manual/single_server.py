"""Scenarios for the procedures in the manual that need one server."""

from machines import RELEASE, Network, Terminal
from pages import Example, Page

# `scripts/check archive` tests S3. A directory takes the same commands.
BUCKET = "/backups/shop"


def terminals(network: Network) -> tuple[Terminal, Terminal]:
    machine = network.add_machine()
    return machine.terminal(), machine.terminal()


def substitute(examples: list[Example], placeholder: str, value: str) -> None:
    assert any(placeholder in it.text for it in examples), f"no example has {placeholder}"
    for example in examples:
        example.text = example.text.replace(placeholder, value)


def backup(network: Network, pages: dict[str, Page]) -> None:
    page = pages["backup"]
    server, shell = terminals(network)
    server.serve()
    substitute(page.examples, "elsewhere:", "/tmp")
    shell.run("redis-cli -e SET day monday", *page.section("Back up"))
    shell.run("redis-cli -e SET day tuesday", "bin/ferricstore check /tmp/backups/monday")
    server.interrupt()

    fetch = pages["restore"].section("Get the data from a backup")
    substitute(fetch, "elsewhere:", "/tmp")
    *replace, start, _takeover = pages["restore"].section("Start a single server")
    server.run(*fetch, *replace)
    server.serve(start)
    shell.expect("redis-cli GET day", '"monday"')


def some_keys(network: Network, pages: dict[str, Page]) -> None:
    production, shell = terminals(network)
    second = network.machines[0].terminal()
    production.serve()
    shell.run("redis-cli -e MSET cart:7 a cart:8 b", "redis-cli -e FERRICSTORE.BACKUP /restored")
    shell.run("redis-cli -e DEL cart:7", "redis-cli -e MSET cart:8 wrong cart:9 later")
    start, migrate = pages["restore"].section("Get back some keys")
    second.serve(start)
    shell.run(migrate)
    shell.expect("redis-cli MGET cart:7 cart:8 cart:9", '1) "a"\n2) "b"\n3) "later"')


def search(network: Network, pages: dict[str, Page]) -> None:
    examples = pages["search"].section("Search and vector queries")
    server, shell = terminals(network)
    server.serve()
    shell.run(*examples)
    server.interrupt()

    server.serve()
    shell.run(*examples[-2:])
    shell.expect("redis-cli INFO ferricstore", "search_scans:0")


def time_series(network: Network, pages: dict[str, Page]) -> None:
    server, shell = terminals(network)
    server.serve()
    for heading in ("Add samples", "Query a range", "Find series by label", "Downsample"):
        shell.run(*pages["time-series"].section(heading))


def vector_sets(network: Network, pages: dict[str, Page]) -> None:
    page = pages["vector-sets"]
    queries = [*page.section("Find similar elements"), *page.section("Filter by attributes")]
    server, shell = terminals(network)
    server.serve()
    shell.run(*page.section("Add vectors"), *queries)
    server.interrupt()

    server.serve()
    shell.run(*queries)


def troubleshooting(network: Network, pages: dict[str, Page]) -> None:
    server, shell = terminals(network)
    server.serve()
    health, doctor, info = pages["troubleshooting"].section("Troubleshooting")
    shell.run(health, info)
    # Its status judges the host, whose checkout may be on an overlay file system.
    shell.start(doctor)
    status, report = shell.wait()
    assert status in (0, 1) and "running server" in report, report
    pid, trace = pages["troubleshooting"].section("Get a stack trace")
    trace.text = trace.text.replace("PID", shell.run(pid))
    shell.run(trace, "grep -q ferric_engine stacks.txt")
    [write_report] = pages["troubleshooting"].section("Report a bug")
    shell.start(write_report)
    assert shell.wait()[0] in (0, 1)
    shell.run("grep -q connected_clients report.txt", "rm stacks.txt report.txt")
    [doctor] = pages["hardware"].section("Finding the limit")
    shell.start(doctor)
    _, report = shell.wait()
    assert "disk limit" in report, report

    page = pages["slow-writes"]
    shell.run("redis-cli -e SET key value")
    [phases] = page.section("See where the time goes")
    shell.expect(phases, 'phase="committing"')
    shell.run(*page.section("Look for slow commands"), *page.section("Check the disk"))


def damage(network: Network, pages: dict[str, Page]) -> None:
    page = pages["damage"]
    server, shell = terminals(network)
    server.serve()
    shell.run("redis-cli -e SET lost to-be-corrupted", "redis-cli -e SET kept intact")
    check, repair, stat = page.section("Checking a store")
    shell.run(repair, *page.section("The scrub"))
    server.interrupt()
    shell.run(check, stat)

    shell.run("grep -rl to-be-corrupted /data | xargs sed -i s/to-be-corrupted/TO-BE-CORRUPTED/")
    salvage, *move, start = page.section("Salvaging a store")
    shell.run(check, salvage, status=1)
    shell.run(*move)
    server.serve(start)
    shell.expect("redis-cli MGET lost kept", '1) (nil)\n2) "intact"')


def object_storage(network: Network, pages: dict[str, Page]) -> None:
    [start_archive] = pages["archive"].section("Archive")
    listing, *restores = pages["restore"].section("Get the data from the archive")
    *tier_settings, start_tier = pages["cloud-tier"].section("Cloud tier")
    substitute([start_archive, listing, *restores, *tier_settings], "s3://bucket/shop", BUCKET)
    server, shell = terminals(network)
    server.serve(start_archive)
    shell.run("redis-cli -e SET state first", "redis-cli -e FERRICSTORE.ARCHIVE SNAPSHOT")
    # `--to` takes whole seconds, so one has to begin between the two writes.
    second = int(shell.run("date +%s")) + 1
    shell.poll(f'[ "$(date +%s)" -gt {second} ]')
    substitute(restores, "2026-11-20 14:30", shell.run(f"date -d @{second} '+%F %T'"))
    for command in ("SET state second", "FLUSHALL", "SET state third"):
        shell.run(f"redis-cli -e {command}")
    server.interrupt()

    shell.expect(listing, "the owner's")
    for restore, state in zip(restores, ("third", "first", "second"), strict=True):
        shell.run("rm -rf /restored", restore)
        server.serve("bin/ferricstore start --data-dir /restored")
        shell.expect("redis-cli GET state", state)
        server.interrupt()

    *replace, start, takeover = pages["restore"].section("Start a single server")
    server.run(*replace, f"export FERRICSTORE_ARCHIVE={BUCKET}")
    # The previous owner is then a copy, and reverses the takeover.
    previous = "bin/ferricstore start --data-dir /data.old"
    [reversal] = pages["copies"].section("Who owns a bucket")
    for start_copy, take_over in ((start, takeover), (previous, reversal)):
        server.serve(start_copy)
        shell.poll("redis-cli INFO | grep archive_role:copy")
        shell.run(take_over)
        shell.poll("redis-cli INFO | grep archive_role:owner")
        server.interrupt()

    server.run(f"rm -r /data/* {BUCKET}", "unset FERRICSTORE_ARCHIVE", *tier_settings)
    server.serve(start_tier)
    shell.poll("redis-cli INFO | grep cloud_tier_state:ok")


def trial_restore(network: Network, pages: dict[str, Page]) -> None:
    server, shell = terminals(network)
    server.serve(f"bin/ferricstore start --archive {BUCKET}")
    shell.run("redis-cli -e MSET a 1 b 2 c 3", "redis-cli -e FERRICSTORE.ARCHIVE SNAPSHOT")
    shell.run(f"ARCHIVE={BUCKET} PORT=6400")
    output = shell.run(*pages["test-a-restore"].section("Test a restore safely"))
    assert "the owner's" in output and "(integer) 3" in output, output
    shell.expect("redis-cli INFO", "archive_role:owner")


def security(network: Network, pages: dict[str, Page]) -> None:
    page = pages["security"]
    server, shell = terminals(network)
    # The certificates must not end up in the release.
    server.run("cd /tmp", f"ln -s '{RELEASE}'/* .")
    shell.run("cd /tmp")
    *certificates, start, client = page.section("TLS")
    shell.run(*certificates)
    server.serve(start)
    substitute([client], "store.example", "127.0.0.1")

    def send(commands: str) -> list[str]:
        return shell.run(f"{client.text} --raw <<'END' | cat\n{commands}\nEND").splitlines()

    [users], [tokens] = page.section("Users"), page.section("Tokens")
    created, refusal, saved = send(users.text)
    assert created == saved == "OK" and "price:1" in refusal, (created, refusal, saved)
    create, listing, revoke = tokens.text.splitlines()
    [token] = send(create)
    assert send(f"AUTH {token}") == ["OK"]
    assert "shop" in send(listing)
    send(revoke.replace("fst_…", token))
    assert send(f"AUTH {token}")[0].startswith("WRONGPASS")
    [limited] = page.section("Limit a user to some databases")
    replies = send(f"{limited.text.strip()}\nAUTH cache a-long-password\nSELECT 1\nSELECT 3")
    assert replies[:3] == ["OK"] * 3 and replies[3].startswith("NOPERM"), replies
    client.has_run = users.has_run = tokens.has_run = limited.has_run = True

Code.require_file("../support.exs", __DIR__)

# This test expects `delete_all` to count entries that expired a second earlier, which only
# Nebulex's local adapter still holds. AdapterCheck.NebulexTest covers dump and load instead.
AdapterCheck.start(exclude: [test: :"test persistence dump and load"])

AdapterCheck.require_files(:nebulex, "test/support/cache_case.ex")
AdapterCheck.require_files(:nebulex, "test/shared/cache/*.exs")
AdapterCheck.require_files(:nebulex, "test/shared/cache_test.exs")

{:ok, _started} = Application.ensure_all_started(:inets)

# A message that is due may take long on a busy machine; only a test that fails waits for all of that time.
ExUnit.start(capture_log: true, assert_receive_timeout: 20_000)

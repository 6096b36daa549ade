# Run by test/ferricstore/reload_test.exs. Does to an open store what Mix does when it recompiles.
import ExUnit.Assertions
import FerricStore.Test.Stores, only: [max_wait: 0, wait_until: 1]
alias FerricStore.{Server, Store}

[directory] = System.argv()
{:ok, _started} = Application.ensure_all_started(:ferricstore)
ebin = Application.app_dir(:ferricstore, "ebin")
{tls, client} = FerricStore.Test.Certificates.write(directory)

children = [
  {FerricStore, data_dir: Path.join(directory, "data"), max_memory: 64_000_000, audit: :log},
  {Server, port: 0, tls: tls}
]

{:ok, supervisor} = Supervisor.start_link(children, strategy: :rest_for_one, max_restarts: 0)
{:ok, socket} = :gen_tcp.connect({127, 0, 0, 1}, Server.port(), [:binary, active: false])
:ok = FerricStore.set("key", "before")
owner = Store.owner(FerricStore)
[{_, server, _, _}, {store_id, store, _, _}] = Supervisor.which_children(supervisor)
[auditor] = for {Store.Audit, pid, _, _} <- Supervisor.which_children(store), do: pid
timed = [{owner, :watch}, {server, :renew}, {auditor, :timeout}]
pids = [FerricStore.NativeLog | Enum.map(timed, &elem(&1, 0))]

await_function = fn pid, name ->
  wait_until(fn ->
    assert {_, function} = Process.info(pid, :current_function)
    match?({:ferricstore_resident, ^name, _}, function)
  end)
end

# The modules are gone until the compiler has written them again. Purging kills whoever is inside
# one, so all must be idle in that moment.
Enum.each(pids, &:sys.suspend/1)
await_function.(Store.Messenger.of(FerricStore), :loop)
await_function.(:sys.get_state(server, max_wait()).secured.certifier, :loop)
true = Code.delete_path(ebin)

for module <- Application.spec(:ferricstore, :modules) -- [FerricStore.Test.Stores],
    do: {:code.purge(module), :code.delete(module), :code.purge(module)}

Enum.each(pids, &:sys.resume/1)

for {pid, message} <- timed do
  send(pid, message)
  await_function.(pid, :await)
end

true = Code.prepend_path(ebin)
Enum.each(pids, &:sys.get_state(&1, max_wait()))

assert Store.owner(FerricStore) == owner
assert FerricStore.get("key") == "before"
assert FerricStore.set("key", "after") == :ok
:ok = :gen_tcp.send(socket, "GET key\r\n")
assert :gen_tcp.recv(socket, 11, max_wait()) == {:ok, "$5\r\nafter\r\n"}

options = [:binary, active: false] ++ client
{:ok, secured} = :ssl.connect({127, 0, 0, 1}, Server.tls_port(), options, max_wait())
:ok = :ssl.send(secured, "PING\r\n")
assert :ssl.recv(secured, 7, max_wait()) == {:ok, "+PONG\r\n"}

# Changed code invalidates the module's anonymous functions. The store is then reopened, which also
# shows that it can still release its lock.
:ok = Supervisor.terminate_child(supervisor, {Server, Server})
:ok = Supervisor.terminate_child(supervisor, store_id)
Code.put_compiler_option(:ignore_module_conflict, true)

"lib/ferricstore/store.ex"
|> File.read!()
|> String.replace("use GenServer", "use GenServer\ndef changed, do: true")
|> Code.compile_string()

:code.purge(Store)
assert {:ok, _store} = Supervisor.restart_child(supervisor, store_id)
assert FerricStore.get("key") == "after"
IO.puts("survived")

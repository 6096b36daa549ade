# One round of the scene `embedded`: verifies what the earlier rounds have stored, and adds to it.
round = String.to_integer(System.fetch_env!("ROUND"))
children = [{FerricStore, data_dir: System.fetch_env!("STORE")}]
{:ok, supervisor} = Supervisor.start_link(children, strategy: :one_for_one)

earlier = Enum.map(0..(round - 1)//1, &to_string/1)
^earlier = FerricStore.command(["LRANGE", "rounds", "0", "-1"])
for name <- earlier, do: ^name = FerricStore.get("text:#{name}")
FerricStore.command(["RPUSH", "rounds", "#{round}"])
:ok = FerricStore.set("text:#{round}", "#{round}", ex: 3600)

# The first release could not store terms.
if function_exported?(FerricStore, :put, 2) do
  term = %{name: "Ada", tags: [:admin], since: {1843, 1.5}}
  if FerricStore.get("has-term"), do: {:ok, ^term} = FerricStore.fetch("term")
  :ok = FerricStore.put("term", term)
  :ok = FerricStore.set("has-term", "yes")
end

:ok = Supervisor.stop(supervisor)

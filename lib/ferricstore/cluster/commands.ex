defmodule FerricStore.Cluster.Commands do
  @moduledoc """
  `bin/ferricstore cluster …`, which runs inside the server.
  """

  alias FerricStore.Cluster
  alias FerricStore.Cluster.{Repair, Report, SlotStats, Split}
  alias FerricStore.REST.JSON

  @usage """
  usage: ferricstore cluster COMMAND
    status [--json] [--per-slot] show every node's role, version, lag and disk
    add NAME@HOST[:PORT]         add a node that runs with an empty data directory
    replace NAME                 replace a member that has lost its data
    remove NAME                  remove a member
    transfer-leader [NAME]       make another node the leader
      [--force]
    strict [on|off]              show, or refuse, the commands that a split would refuse
    split NAME@HOST[:PORT]...    move half of this group's data to a new group of empty nodes
      [--slots RANGES] [--trim-rate KEYS_PER_SECOND] [--yes]
    split [--abort]              wait for a split that has begun, or give it up
    split --trim-rate KEYS_PER_SECOND
                                 change the rate of its trim, and wait for it
    add-group NAME@HOST[:PORT]... [--yes]
                                 make a group without slots of empty nodes
    move --slots RANGES --to GROUP [--rate MIB_PER_SECOND] [--yes]
                                 move slots to another group
    move [--rate MIB_PER_SECOND | --abort]
                                 wait for a move that has begun, or give it up
    rebalance [--by bytes|load] [--dry-run] [--rate MIB_PER_SECOND] [--yes]
                                 move slots until the groups are even
    remove-group GROUP [--dry-run] [--rate MIB_PER_SECOND] [--yes] [--force]
                                 move a group's slots to the others, and remove it
    bootstrap                    let empty nodes form a new cluster, if their settings forbid it
    meet NAME@HOST[:PORT]        join restored groups, given a node of another one
      [--force]
    finalize [--users-from NAME] end a rolling upgrade
    recover [--force]            restart a cluster that has lost its majority from this node
    accept-copy [--force]        let this node vote although its data directory is a copy
    scrub                        verify this node's data files now
  Changes take --timeout SECONDS: how long to wait without progress (60).\
  """

  @switches [json: :boolean, force: :boolean, users_from: :string, timeout: :integer] ++
              [slots: :string, trim_rate: :integer, yes: :boolean, abort: :boolean] ++
              [to: :integer, rate: :float, by: :string, dry_run: :boolean, per_slot: :boolean]

  @doc "Runs a command, and passes its output to `print`."
  @spec run([String.t()], (iodata() -> any())) :: Cluster.outcome()
  def run(arguments, print) do
    case OptionParser.parse(arguments, strict: @switches) do
      {[], ["help"], []} -> output(print, [@usage, "\n"])
      {[], _words, [{"--help", nil}]} -> output(print, [@usage, "\n"])
      {options, words, []} -> run(words, Map.new(options), print)
      {_options, _words, [{option, _} | _]} -> {:error, "invalid option #{option}\n#{@usage}"}
    end
  end

  defp run(["status"], options, print) when options == %{},
    do: output(print, Report.text(Report.overview()))

  defp run(["status"], options, print) when options == %{json: true},
    do: output(print, [json(Report.summarize(Report.overview())), "\n"])

  defp run(["status"], %{per_slot: true} = options, print)
       when options in [%{per_slot: true}, %{per_slot: true, json: true}] do
    with {:ok, rows} <- Cluster.slot_stats() do
      if options[:json],
        do:
          output(print, [json(Map.put(Report.summarize(Report.overview()), :slots, rows)), "\n"]),
        else: output(print, [Report.text(Report.overview()), SlotStats.text(rows)])
    end
  end

  defp run(["scrub"], options, print) when options == %{}, do: Repair.scrub(&print.([&1, "\n"]))

  defp run(["strict"], options, print) when options == %{},
    do: Split.report_strict(&print.([&1, "\n"]))

  defp run(words, options, print) do
    with {allowed, change} <- change(words),
         [] <- Map.keys(options) -- allowed,
         true <- Map.get(options, :timeout, 1) > 0 do
      options = options |> Map.replace_lazy(:timeout, &(&1 * 1000)) |> Keyword.new()
      change.([progress: &print.([&1, "\n"])] ++ options)
    else
      _wrong -> {:error, @usage}
    end
  end

  defp change(["add", node]), do: {[:timeout], &Cluster.add(node, &1)}
  defp change(["replace", name]), do: {[:timeout], &Cluster.replace(name, &1)}
  defp change(["remove", name]), do: {[:timeout], &Cluster.remove(name, &1)}
  defp change(["transfer-leader"]), do: {[:timeout, :force], &Cluster.transfer_leader(nil, &1)}

  defp change(["transfer-leader", name]),
    do: {[:timeout, :force], &Cluster.transfer_leader(name, &1)}

  defp change(["finalize"]), do: {[:timeout, :users_from], &Cluster.finalize/1}
  defp change(["bootstrap"]), do: {[:timeout], &Cluster.bootstrap/1}
  defp change(["recover"]), do: {[:force], &Cluster.recover/1}
  defp change(["accept-copy"]), do: {[:force], &Cluster.accept_copy/1}
  defp change(["strict", "on"]), do: {[:timeout], &Cluster.strict(true, &1)}
  defp change(["strict", "off"]), do: {[:timeout], &Cluster.strict(false, &1)}
  defp change(["meet", node]), do: {[:timeout, :force], &Cluster.meet(node, &1)}
  defp change(["split"]), do: {[:timeout, :abort, :trim_rate], &resume_split/1}
  defp change(["split" | nodes]), do: {[:timeout, :slots, :trim_rate, :yes], &split(nodes, &1)}
  defp change(["move"]), do: {[:timeout, :slots, :to, :rate, :yes, :abort], &move/1}

  defp change(["add-group" | nodes]),
    do: {[:timeout, :yes], &Cluster.add_group(nodes, asking(&1, "Add the group?"))}

  defp change(["rebalance"]), do: {[:timeout, :by, :dry_run, :rate, :yes], &rebalance/1}

  defp change(["remove-group", group]),
    do: {[:timeout, :dry_run, :rate, :yes, :force], &remove_group(Integer.parse(group), &1)}

  defp change(_unknown), do: nil

  defp move(options) do
    case Keyword.split(options, [:slots, :to, :abort]) do
      {[], rest} ->
        Cluster.await_moves(Keyword.delete(rest, :yes))

      {[abort: true], rest} ->
        if rest[:rate],
          do: {:error, "--abort takes no --rate"},
          else: Cluster.abort_move(Keyword.delete(rest, :yes))

      {given, rest} ->
        case Enum.sort(given) do
          [slots: slots, to: id] -> Cluster.move(slots, id, asking(rest, "Move the slots?"))
          _other -> {:error, "give --slots and --to, or --abort alone"}
        end
    end
  end

  defp rebalance(options) do
    options = Keyword.update(options, :by, :bytes, &%{"bytes" => :bytes, "load" => :load}[&1])
    Cluster.rebalance(asking(options, "Move the slots?"))
  end

  defp remove_group({id, ""}, options),
    do: Cluster.remove_group(id, asking(options, "Remove the group?"))

  defp remove_group(_other, _options),
    do: {:error, "name the group by its ID; see `cluster status`"}

  defp resume_split(options) do
    {abort?, options} = Keyword.pop(options, :abort, false)

    cond do
      not abort? -> Cluster.split([], options)
      options[:trim_rate] -> {:error, "--abort takes no --trim-rate"}
      true -> Cluster.abort_split(options)
    end
  end

  defp split(nodes, options), do: Cluster.split(nodes, asking(options, "Split the group?"))

  defp asking(options, question) do
    {yes?, options} = Keyword.pop(options, :yes, false)
    if yes?, do: options, else: [confirm: fn -> confirm(question) end] ++ options
  end

  defp confirm(question) do
    answer = IO.gets("#{question} [y/N] ")
    is_binary(answer) and String.downcase(String.trim(answer)) in ["y", "yes"]
  end

  defp output(print, text) do
    print.(text)
    :ok
  end

  # `JSON.encode/1` is made for Redis replies, which have no booleans.
  defp json(%{} = map),
    do: ["{", Enum.map_intersperse(map, ",", fn {key, it} -> [json(key), ":", json(it)] end), "}"]

  defp json(list) when is_list(list), do: ["[", Enum.map_intersperse(list, ",", &json/1), "]"]
  defp json(boolean) when is_boolean(boolean), do: to_string(boolean)
  defp json(atom) when is_atom(atom) and atom != nil, do: JSON.encode(to_string(atom))
  defp json(other), do: JSON.encode(other)
end

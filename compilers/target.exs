defmodule Mix.Tasks.Compile.Cargo.Target do
  @moduledoc false
  # Names the system that the native code is for, as Rust does. That is this machine, unless
  # TARGET_ARCH, TARGET_OS or TARGET_ABI replace a part of its name, as Nerves's do.

  @type environment :: %{String.t() => String.t()}

  # The names that Docker, Debian and Nerves use.
  @processors %{"amd64" => "x86_64", "arm64" => "aarch64", "riscv64" => "riscv64gc"}

  @doc "Translates Erlang's name of this machine. Red Hat and SUSE omit the ABI."
  @spec host(String.t()) :: String.t()
  def host(architecture \\ to_string(:erlang.system_info(:system_architecture))) do
    {processor, os, abi} = parse(architecture)
    name(processor, os, abi)
  end

  @doc "The target of a cross build, or `nil` if the code is for `host`."
  @spec cross(environment(), String.t()) :: String.t() | nil
  def cross(environment, host \\ host()) do
    {processor, os, abi} = parse(host)
    part = &if(environment[&1] in [nil, ""], do: &2, else: environment[&1])

    target =
      name(part.("TARGET_ARCH", processor), part.("TARGET_OS", os), part.("TARGET_ABI", abi))

    if target != host, do: target
  end

  defp parse(name) do
    [processor | system] = String.split(name, "-")

    case Enum.drop_while(system, &(&1 != "linux")) do
      ["linux" | abi] -> {processor, "linux", List.first(abi)}
      [] -> {processor, String.replace(List.last(system, ""), ~r/[\d.]+$/, ""), nil}
    end
  end

  defp name(processor, os, abi) do
    processor = Map.get(@processors, processor, processor)

    case os do
      "linux" -> "#{processor}-unknown-linux-#{abi || "gnu"}"
      mac when mac in ~w(darwin macos) -> "#{processor}-apple-darwin"
      other -> "#{processor}-unknown-#{other}"
    end
  end
end

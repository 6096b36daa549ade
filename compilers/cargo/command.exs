defmodule Mix.Tasks.Compile.Cargo.Command do
  @moduledoc false
  # Runs cargo and reads its JSON messages. Erlang/OTP 25 has no JSON decoder, and only paths are
  # needed.

  @doc "Returns cargo's JSON messages. Its other output goes to the terminal."
  @spec run(Path.t(), [String.t()], Path.t(), String.t() | nil) ::
          {:ok, [String.t()]} | {:error, String.t()}
  def run(cargo, arguments, directory, cross_target \\ nil) do
    options = [:binary, :exit_status, :stderr_to_stdout, line: 4096, cd: directory]
    target = cross_target || List.to_string(:erlang.system_info(:system_architecture))
    flags = musl_flags(target, System.get_env())
    env = for {name, value} <- flags, do: {to_charlist(name), to_charlist(value)}
    collect(Port.open({:spawn_executable, cargo}, [args: arguments, env: env] ++ options), "", [])
  end

  @doc """
  On musl, adds the flag without which Rust builds no shared library to the variables that would
  replace it in `.cargo/config.toml`.
  """
  @spec musl_flags(String.t(), %{String.t() => String.t()}) :: [{String.t(), String.t()}]
  def musl_flags(architecture, environment) do
    for {name, separator} <- [{"RUSTFLAGS", " "}, {"CARGO_ENCODED_RUSTFLAGS", "\x1F"}],
        architecture =~ "musl" and Map.has_key?(environment, name) do
      flags = Enum.reject([environment[name], "-Ctarget-feature=-crt-static"], &(&1 == ""))
      {name, Enum.join(flags, separator)}
    end
  end

  defp collect(port, start, messages) do
    receive do
      {^port, {:data, {:noeol, part}}} -> collect(port, start <> part, messages)
      {^port, {:data, {:eol, part}}} -> collect(port, "", sort(start <> part, messages))
      {^port, {:exit_status, 0}} -> {:ok, messages}
      {^port, {:exit_status, n}} -> {:error, "cargo failed with exit status #{n}; #{advice()}"}
    end
  end

  # Only after a failure, because Cargo may be configured with another compiler and linker.
  defp advice do
    if System.find_executable("cc"),
      do: "see above",
      else:
        "it needs a C compiler (Debian: apt-get install gcc libc6-dev; " <>
          "macOS: xcode-select --install; Alpine: apk add build-base)"
  end

  defp sort(~S({") <> _rest = message, messages), do: [message | messages]

  defp sort(line, messages) do
    IO.puts(if String.valid?(line), do: line, else: inspect(line, binaries: :as_strings))
    messages
  end

  @doc "The values of the fields called `name`, which hold a string or a list of strings."
  @spec strings([String.t()], String.t()) :: [String.t()]
  def strings(messages, name) do
    string = ~S/"((?:[^"\\]|\\.)*+)"/
    {field, item} = {~r/"#{name}":\[?((?:#{string},?(?!:))+)/, ~r/#{string}/}

    for message <- messages,
        [_field, values | _last] <- Regex.scan(field, message),
        [_quoted, value] <- Regex.scan(item, values),
        do: Macro.unescape_string(value)
  end
end

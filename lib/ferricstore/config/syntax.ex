defmodule FerricStore.Config.Syntax do
  @moduledoc """
  How the value of a setting is written: each clause of `parse/2` accepts one kind of value, or says in words
  (to be put after "it must be") what it would have accepted. What does not belong to a value, such as quotes around
  it, has been taken off before, by `FerricStore.Config.Text` as `form/1` says.
  """

  alias FerricStore.Config.{Addresses, Size, Text}

  @type kind ::
          :port
          | :port_or_none
          | :socket_buffers
          | :parameters
          | :directory
          | :words
          | :audit
          | :file
          | :tls_protocols
          | :addresses
          | :socket_path
          | :node_name
          | :node_places
          | :cookie
          | :text
          | :url
          | :headers
          | :ratio
          | {:integer, integer(), integer()}
          | {:one_of, [atom()]}
          | {:bytes, minimum :: String.t()}

  # sockaddr_un holds 108 bytes, the last of them zero.
  @socket_path_bytes 107

  # Limit of an Erlang atom, which both a node name and a cookie become; characters, here ASCII and so bytes.
  @atom_bytes 255

  # In bytes. A reply is sent in pieces of the smaller ones; the kernel gives less than the larger ones.
  @socket_buffers 4_096..1_073_741_824

  # What the engine can count.
  @max_bytes 0x7FFFFFFFFFFFFFFF

  # What people write for yes and no. A choice that has one of these words itself means itself by it.
  @yes ~w(true yes on 1 y t enable enabled)
  @no ~w(false no off 0 n f none disable disabled)

  # Other names of a choice.
  @aliases %{"io_uring" => "uring", "optionally" => "optional"}

  @doc "What the text of a value of this kind is made of."
  @spec form(kind()) :: Text.form()
  def form(kind) when kind in [:directory, :file, :socket_path], do: :path
  def form(:audit), do: :word_or_path
  def form(kind) when kind in [:text, :cookie, :parameters], do: :secret
  def form(_kind), do: :plain

  @doc "Parses `text` as a value of the given kind."
  @spec parse(kind(), String.t()) :: {:ok, term()} | {:error, allowed :: String.t()}
  def parse(kind, text)

  def parse(:port, text), do: port(text, 1)
  def parse(:port_or_none, text), do: port(text, 0)

  def parse({:integer, low, high}, text) do
    case whole(text) do
      {:ok, number} when number in low..high -> {:ok, number}
      _other -> {:error, "a whole number from #{low} to #{high}"}
    end
  end

  # The choices are atoms of this code, so no atom is ever made from the text.
  def parse({:one_of, choices}, text) do
    word = text |> String.downcase() |> String.replace("_", "-")
    word = Map.get(@aliases, String.downcase(text), word)
    is_meant = fn choice -> Atom.to_string(choice) in same_words(word) end

    case Enum.find(choices, :unknown, &(Atom.to_string(&1) == word)) do
      :unknown -> Enum.find(choices, :unknown, is_meant)
      choice -> choice
    end
    |> case do
      :unknown -> {:error, Enum.join(choices, " or ")}
      choice -> {:ok, choice}
    end
  end

  # 0 has a meaning of its own for every setting of this kind.
  def parse({:bytes, minimum}, text) do
    case Size.parse(text) do
      {:ok, 0} -> {:ok, 0}
      {:ok, number} -> at_least(number, minimum)
      :error -> {:error, bytes_allowed(minimum)}
    end
  end

  def parse(:socket_buffers, text) do
    case {String.downcase(text), Size.parse(text)} do
      {"auto", _} -> {:ok, :auto}
      {_, {:ok, number}} when number in @socket_buffers -> {:ok, number}
      _other -> {:error, "auto, or a number of bytes from 4kb to 1gb"}
    end
  end

  def parse(kind, text) when kind in [:directory, :file] do
    if String.contains?(text, <<0>>),
      do: {:error, "the path of a #{kind}"},
      else: {:ok, Path.expand(text)}
  end

  # As Redis writes them, in any order and case.
  def parse(:tls_protocols, text) do
    known = %{"1.2" => :"tlsv1.2", "1.3" => :"tlsv1.3"}
    words = text |> String.downcase() |> String.split([" ", ","], trim: true)
    versions = for word <- words, do: known[Regex.replace(~r/\Atls[v-]?/, word, "")]

    if versions != [] and nil not in versions,
      do: {:ok, versions |> Enum.uniq() |> Enum.sort(:desc)},
      else: {:error, "TLSv1.2, TLSv1.3 or both, separated by a space"}
  end

  def parse(:socket_path, text) do
    path = Path.expand(text)

    if byte_size(path) <= @socket_path_bytes do
      {:ok, path}
    else
      {:error, "the path of a socket, of at most #{@socket_path_bytes} bytes"}
    end
  end

  def parse(:addresses, text) do
    with :error <- Addresses.parse(text) do
      {:error, "one or more IPv4 or IPv6 addresses separated by commas, such as 127.0.0.1,::1"}
    end
  end

  def parse(:node_name, text) do
    if node_name?(text) do
      {:ok, text}
    else
      {:error, "an Erlang node name: name or name@host, of letters, digits, '_', '.' and '-'"}
    end
  end

  def parse(:node_places, text) do
    places = String.split(text, [",", " "], trim: true)

    if places != [] and Enum.all?(places, &node_place?/1) do
      {:ok, places}
    else
      {:error, "Erlang node names (name@host, or name@host:port) separated by commas"}
    end
  end

  def parse(:cookie, text) do
    if text =~ ~r/\A[\x21-\x7E]+\z/ and byte_size(text) <= @atom_bytes do
      {:ok, text}
    else
      {:error, "1 to #{@atom_bytes} printable ASCII characters without spaces"}
    end
  end

  def parse(:words, text), do: {:ok, String.split(text, [",", " ", "\t", "\r", "\n"], trim: true)}

  def parse(:audit, text) do
    word = String.downcase(text)

    cond do
      word in @no -> {:ok, nil}
      word in ["log" | @yes] -> {:ok, :log}
      Path.type(text) == :absolute and not String.contains?(text, <<0>>) -> {:ok, text}
      true -> {:error, "off, log, or the absolute path of a file"}
    end
  end

  def parse(:text, text), do: {:ok, text}

  def parse(:url, text) do
    case URI.new(text) do
      {:ok, %{scheme: scheme, host: host} = url}
      when scheme in ["http", "https"] and host not in [nil, ""] ->
        {:ok, to_string(url)}

      _other ->
        {:error, "a URL such as http://collector:4318"}
    end
  end

  # As OpenTelemetry's own variable has them.
  def parse(:headers, text) do
    pairs =
      for pair <- String.split(text, ",", trim: true),
          do: Regex.run(~r/\A *([\w.-]+) *= *([ -~]*?) *\z/, URI.decode(pair))

    if nil in pairs,
      do: {:error, "name=value, or several of them separated by commas"},
      else: {:ok, for([_pair, name, value] <- pairs, do: {name, value})}
  end

  def parse(:ratio, text) do
    case byte_size(text) < 32 and Float.parse("0" <> String.replace(text, " ", "")) do
      {share, ""} when share <= 1 -> {:ok, share}
      {percent, "%"} when percent <= 100 -> {:ok, percent / 100}
      _other -> {:error, "a number from 0 to 1, such as 0.01"}
    end
  end

  # A line for each, as `ferricstore-tool settings` writes them: a name, a space, and the value as it is.
  def parse(:parameters, text) do
    lines =
      for line <- String.split(text, "\n", trim: true), do: String.split(line, " ", parts: 2)

    {:ok, for([name | value] <- lines, do: {name, Enum.join(value)})}
  end

  # The words that mean the same as this one.
  defp same_words(word), do: Enum.find([@yes, @no], [], &(word in &1))

  # Written plainly: rel/env.sh.eex reads it as well.
  defp port(text, low) do
    case Integer.parse(text) do
      {number, ""} when number in low..65_535 -> {:ok, number}
      _other -> {:error, "a whole number from #{low} to 65535"}
    end
  end

  # Programs that write settings make `1e+06` or `100.0` of a whole number.
  defp whole(text) do
    with true <- text =~ ~r/\A[+-]?\d{1,15}(\.\d{1,15})?(e\+?\d\d?)?\z/i,
         {number, ""} <- Float.parse(text),
         true <- number == trunc(number) do
      {:ok, trunc(number)}
    else
      _other -> :error
    end
  end

  defp at_least(number, minimum) do
    {:ok, least} = Size.parse(minimum)

    if number >= least and number <= @max_bytes,
      do: {:ok, number},
      else: {:error, bytes_allowed(minimum)}
  end

  defp bytes_allowed(minimum) do
    "0 or a number of bytes of at least #{minimum}, as in 1073741824, 512mb or 4gb (k, m, g: powers of 1000)"
  end

  # rel/env.sh.eex has the same rule, in the shell's words.
  defp node_place?(text) do
    case String.split(text, ":") do
      [name] -> node_name?(name)
      [name, port] -> node_name?(name) and match?({:ok, _port}, port(port, 1))
      _more -> false
    end
  end

  defp node_name?(text) do
    text =~ ~r/\A[A-Za-z0-9_.-]+(@[A-Za-z0-9_.-]+)?\z/ and byte_size(text) <= @atom_bytes
  end
end

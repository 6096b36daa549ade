defmodule FerricStore.Server.Tls.Authorities do
  @moduledoc """
  The certificates of the CA file, and whether they vouch for a client.

  A client's certificate must lead to a self-signed certificate of the file. Certificates in
  between may come from the client, in any order, or from the file. `:public_key` validates the path.
  """

  @typedoc "Certificates by their normalized subjects."
  @opaque t :: %{optional(term()) => [der()]}
  @type der :: :public_key.der_encoded()

  # Bounds on the work for one client: certificates in a path, and paths followed at a time.
  @max_depth 12
  @max_paths 16

  @basic_constraints {2, 5, 29, 19}
  @extended_key_usage {2, 5, 29, 37}
  @client_auth {1, 3, 6, 1, 5, 5, 7, 3, 2}
  @any_usage {2, 5, 29, 37, 0}
  # RSA with MD2, MD4 and MD5.
  @broken_signatures for last <- 2..4, do: {1, 2, 840, 113_549, 1, 1, last}

  @doc "Indexes certificates."
  @spec new([der()]) :: t()
  def new(certificates), do: certificates |> Enum.uniq() |> Enum.group_by(&name(&1, :subject))

  @doc "Groups the certificates that have the same subject."
  @spec by_subject([der()]) :: [[der()]]
  def by_subject(certificates), do: certificates |> new() |> Map.values()

  @doc "The subjects in DER, by which a client chooses its certificate."
  @spec subjects(t()) :: [binary()]
  def subjects(authorities) do
    for {_name, [certificate | _same_subject]} <- authorities do
      content = certificate |> :public_key.pkix_decode_cert(:plain) |> elem(1)
      :public_key.der_encode(:Name, elem(content, 6))
    end
  end

  @doc "Checks the certificates that a client has presented, its own first."
  @spec verify(t(), [der(), ...]) :: :ok | {:error, reason :: atom() | tuple()}
  def verify(authorities, [own | others]) do
    presented = others |> Enum.take(@max_depth) |> new()
    search([[own]], {authorities, presented}, :unknown_ca)
  end

  # Breadth first. A path begins with the certificate that is nearest to the authority.
  defp search([], _known, reason), do: {:error, reason}

  defp search(paths, {authorities, _presented} = known, reason) do
    {complete, partial} = Enum.split_with(paths, &:public_key.pkix_is_self_signed(hd(&1)))
    results = for [root | _] = path <- complete, trusted?(authorities, root), do: validate(path)

    if :ok in results do
      :ok
    else
      partial
      |> Enum.flat_map(&extend(&1, known))
      |> Enum.take(@max_paths)
      |> search(known, Keyword.get(results, :error, reason))
    end
  end

  defp extend(path, _known) when length(path) >= @max_depth, do: []

  defp extend([top | _] = path, {authorities, presented}) do
    issuer = name(top, :issuer)
    candidates = Map.get(authorities, issuer, []) ++ Map.get(presented, issuer, [])
    for candidate <- Enum.uniq(candidates), candidate not in path, do: [candidate | path]
  end

  defp trusted?(authorities, root), do: root in Map.get(authorities, name(root, :subject), [])

  # The client's own certificate is in the file.
  defp validate([root]), do: validate([root, root])

  defp validate([root | path]) do
    options = [verify_fun: {&check/3, nil}, max_path_length: @max_depth]

    with {:ok, _key_and_policies} <- :public_key.pkix_path_validation(root, path, options) do
      :ok
    else
      {:error, {:bad_cert, reason}} -> {:error, reason}
      {:error, reason} -> {:error, reason}
    end
  end

  defp check(_certificate, {:bad_cert, _reason} = failure, _state), do: {:fail, failure}

  defp check(_certificate, {:extension, {:Extension, @extended_key_usage, _, usages}}, state) do
    if @client_auth in usages or @any_usage in usages,
      do: {:valid, state},
      else: {:fail, :invalid_ext_key_usage}
  end

  defp check(_certificate, {:extension, _other}, state), do: {:unknown, state}

  defp check({:OTPCertificate, content, algorithm, _signature}, event, state) do
    cond do
      elem(algorithm, 1) in @broken_signatures -> {:fail, :weak_signature}
      # Not every version of OTP refuses an issuer that says it is none.
      event == :valid and not authority?(content) -> {:fail, :issuer_is_no_authority}
      true -> {:valid, state}
    end
  end

  defp authority?(content) do
    content
    |> elem(10)
    |> List.wrap()
    |> Enum.any?(&match?({:Extension, @basic_constraints, _, {:BasicConstraints, true, _}}, &1))
  end

  defp name(certificate, field) do
    content = certificate |> :public_key.pkix_decode_cert(:otp) |> elem(1)
    content |> elem(if field == :issuer, do: 4, else: 6) |> :public_key.pkix_normalize_name()
  end
end

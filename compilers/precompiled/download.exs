defmodule Mix.Tasks.Compile.Cargo.Precompiled.Download do
  @moduledoc false
  # Downloads one file over HTTP or verified HTTPS, through the environment's proxy.

  # Mix may not have these on the code path yet, and OTP 24 lacks cacerts_get/0.
  @compile {:no_warn_undefined, [:httpc, :inets, :public_key]}

  @type limit :: {:redirects | :bytes | :idle_ms, non_neg_integer()}

  @limits %{redirects: 5, bytes: 256 * 1024 * 1024, idle_ms: 60_000}

  @doc "Returns the body at `url`, or the cause of the failure."
  @spec get(String.t(), %{String.t() => String.t()}, [limit()]) ::
          {:ok, binary()} | {:error, String.t()}
  def get(url, environment, limits \\ []) do
    if function_exported?(Mix, :ensure_application!, 1),
      do: Enum.each([:inets, :ssl], &apply(Mix, :ensure_application!, [&1]))

    with {:ok, _started} <- Application.ensure_all_started(:inets),
         {:ok, _started} <- Application.ensure_all_started(:ssl) do
      # A process of its own receives the client's late messages.
      task = Task.async(fn -> follow(url, environment, Enum.into(limits, @limits)) end)
      Task.await(task, :infinity)
    else
      {:error, {application, _reason}} -> {:error, "Erlang's #{application} is not installed"}
    end
  end

  # Not :httpc's own redirects, because the proxy and the TLS options depend on the host.
  defp follow(url, environment, limits) do
    with {:ok, uri} <- parse(url, ~w(http https), "not an http:// or https:// URL"),
         {:ok, proxy} <- proxy(uri, environment),
         {:ok, tls} <- tls_options(uri, environment),
         {:redirect, location} <- request(uri, proxy, tls, limits) do
      next = URI.merge(uri, location)

      cond do
        limits.redirects == 0 -> {:error, "too many redirects"}
        uri.scheme == "https" and next.scheme == "http" -> {:error, "redirected to plain HTTP"}
        true -> follow(to_string(next), environment, %{limits | redirects: limits.redirects - 1})
      end
    end
  end

  defp parse(url, schemes, complaint) do
    with {:ok, uri} <- URI.new(url),
         true <- uri.scheme in schemes and uri.host not in [nil, ""] and uri.port in 1..65_535 do
      {:ok, uri}
    else
      _invalid -> {:error, complaint}
    end
  end

  defp proxy(uri, environment) do
    name = "#{uri.scheme}_proxy"
    url = variable(environment, name)
    exceptions = String.split(variable(environment, "no_proxy") || "", [",", " "], trim: true)

    if url == nil or Enum.any?(exceptions, &covers?(&1, uri.host)) do
      {:ok, nil}
    else
      url = if url =~ "://", do: url, else: "http://" <> url
      parse(url, ["http"], "#{String.upcase(name)} is not an http:// URL")
    end
  end

  defp variable(environment, name),
    do: Enum.find([environment[name], environment[String.upcase(name)]], &(&1 not in [nil, ""]))

  defp covers?("*", _host), do: true

  defp covers?(domain, host) do
    suffix = "." <> String.replace(domain, ~r/^\*?\./, "")
    String.ends_with?(String.downcase("." <> host), String.downcase(suffix))
  end

  # Without any, :httpc loads the system's certificates even for plain HTTP, and raises if it can't.
  defp tls_options(%{scheme: "http"}, _environment), do: {:ok, [verify: :verify_peer]}

  defp tls_options(_uri, environment) do
    file = environment["HEX_CACERTS_PATH"] || ""
    wildcards = [match_fun: :public_key.pkix_verify_hostname_match_fun(:https)]
    options = [verify: :verify_peer, customize_hostname_check: wildcards, log_level: :none]

    case authorities(file) do
      [] when file != "" -> {:error, "HEX_CACERTS_PATH=#{file} has no readable certificates"}
      [] -> {:error, "no CA certificates; install ca-certificates or set HEX_CACERTS_PATH"}
      certificates -> {:ok, [cacerts: certificates] ++ options}
    end
  end

  defp authorities(file) do
    if file == "",
      do: :public_key.cacerts_get(),
      else: for({:Certificate, der, _} <- :public_key.pem_decode(File.read!(file)), do: der)
  rescue
    _missing_or_invalid -> []
  end

  # A profile of its own leaves the application's and Hex's proxy settings alone.
  defp request(uri, proxy, tls, limits) do
    profile = :"ferricstore_download_#{System.unique_integer([:positive])}"
    {:ok, _client} = :inets.start(:httpc, profile: profile)
    peer = proxy || uri
    :ok = :httpc.set_options([ipfamily: family(peer.host)] ++ route(proxy), profile)
    http = [autoredirect: false, ssl: tls] ++ credentials(proxy)
    delivery = [sync: false, stream: :self]
    request = {to_charlist(to_string(uri)), [{~c"user-agent", ~c"ferricstore"}]}

    result =
      with {:ok, id} <- :httpc.request(:get, request, http, delivery, profile) do
        outcome = collect(id, "", limits)
        :httpc.cancel_request(id, profile)
        outcome
      end

    :inets.stop(:httpc, profile)
    via = if proxy, do: " (through the proxy #{proxy.host}:#{proxy.port})", else: ""
    with {:error, reason} <- result, do: {:error, describe(reason) <> via}
  end

  defp family(host),
    do: if(match?({:ok, _}, :inet.getaddr(to_charlist(host), :inet)), do: :inet, else: :inet6)

  defp route(nil), do: []

  defp route(proxy),
    do: for(key <- [:proxy, :https_proxy], do: {key, {{to_charlist(proxy.host), proxy.port}, []}})

  defp credentials(%{userinfo: userinfo}) when is_binary(userinfo) do
    [user, password | _] = String.split(userinfo, ":", parts: 2) ++ [""]
    decode = &:binary.bin_to_list(URI.decode(&1))
    [proxy_auth: {decode.(user), decode.(password)}]
  end

  defp credentials(_proxy), do: []

  defp collect(_id, body, %{bytes: max}) when byte_size(body) > max,
    do: {:error, "the file exceeds #{max} bytes"}

  defp collect(id, body, limits) do
    receive do
      {:http, {^id, :stream_start, _headers}} -> collect(id, body, limits)
      {:http, {^id, :stream, part}} -> collect(id, body <> part, limits)
      {:http, {^id, :stream_end, _headers}} -> {:ok, body}
      {:http, {^id, {{_version, status, _text}, headers, _body}}} -> redirect(status, headers)
      {:http, {^id, {:error, reason}}} -> {:error, reason}
    after
      limits.idle_ms -> {:error, "no data for #{limits.idle_ms} ms"}
    end
  end

  defp redirect(status, headers) do
    case List.keyfind(headers, ~c"location", 0) do
      {_name, url} when status in [301, 302, 303, 307, 308] -> {:redirect, to_string(url)}
      _other -> {:error, "HTTP status #{status}"}
    end
  end

  defp describe(text) when is_binary(text), do: text
  defp describe({:failed_connect, [_address, {_layer, _options, reason}]}), do: describe(reason)
  defp describe({:could_not_establish_ssl_tunnel, {_, status, _}}), do: "HTTP status #{status}"

  defp describe({:tls_alert, {alert, text}}) do
    cond do
      to_string(text) =~ "hostname_check_failed" ->
        "the TLS certificate is for another host"

      alert == :unknown_ca ->
        "the TLS certificate is not trusted; name its CA in HEX_CACERTS_PATH"

      true ->
        "TLS failed: #{alert}"
    end
  end

  defp describe(reason) when reason in [:socket_closed_remotely, {:shutdown, :server_closed}],
    do: "the connection closed before the end of the file"

  defp describe(reason) when reason in ~w(econnrefused ehostunreach enetunreach nxdomain)a,
    do: to_string(:inet.format_error(reason))

  defp describe(reason), do: inspect(reason, limit: 8, printable_limit: 80)
end

defmodule FerricStore.Dashboard do
  @moduledoc """
  The page for administrators at `/` of the health port. Its sources are in `dashboard/`; a release has them built.

  The page itself says nothing about the store. It asks `FerricStore.Dashboard.API` with the login in a header, so there are no cookies
  that another site could make use of.
  """

  alias FerricStore.Dashboard.API
  alias FerricStore.HTTP.Reply
  alias FerricStore.Store

  @files [
    {"/", "index.html", "text/html; charset=utf-8"},
    {"/dashboard/app.js", "app.js", "text/javascript; charset=utf-8"},
    {"/dashboard/app.css", "app.css", "text/css; charset=utf-8"},
    {"/dashboard/icon.svg", "icon.svg", "image/svg+xml"}
  ]

  @headers %{
    "content-security-policy" =>
      "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    "x-content-type-options" => "nosniff"
  }

  @doc "Its routes, as `:cowboy_router` takes them."
  @spec routes(Store.name()) :: [{String.t(), module(), term()}]
  def routes(store) do
    files = for {path, name, type} <- @files, do: {path, __MODULE__, {name, type}}

    requests =
      for route <- [:figures, :nodes, :slots, :commands, :console, :edit],
          do: {"/dashboard/#{route}", API, {route, store}}

    requests ++ files
  end

  # Of the behaviour :cowboy_handler, which not every application has.
  @doc false
  @spec init(map(), state) :: {:ok, map(), state} when state: {String.t(), String.t()}
  def init(request, {name, type} = state) do
    answer = fn ->
      case File.read(Application.app_dir(:ferricstore, ["priv", "dashboard", name])) do
        {:ok, content} ->
          {200, type, content}

        {:error, _reason} ->
          {404, "text/plain",
           "This build has no dashboard: `mix release` adds it where npm is installed.\n"}
      end
    end

    {:ok, Reply.get(:cowboy_req.set_resp_headers(@headers, request), answer), state}
  end
end

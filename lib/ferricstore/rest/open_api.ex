defmodule FerricStore.REST.OpenAPI do
  @moduledoc "The description of the HTTP interface for tools, in OpenAPI 3: `GET /v1/openapi.json`."

  alias FerricStore.Native
  alias FerricStore.REST.Answer

  @doc false
  @spec init(map(), atom()) :: {:ok, map(), atom()}
  def init(request, store) do
    answer =
      if :cowboy_req.method(request) in ["GET", "HEAD"],
        do: {200, %{}, Native.json_reply(document(), false)},
        else: Answer.only("GET, HEAD")

    {:ok, Answer.reply(answer, request), store}
  end

  @doc "The description."
  @spec document() :: map()
  def document do
    %{
      "openapi" => "3.0.3",
      "info" => %{
        "title" => "FerricStore",
        "version" => Native.version(),
        "description" => "A durable, Redis-compatible data store over HTTP."
      },
      "security" => [%{}, %{"token" => []}],
      "components" => %{
        "securitySchemes" => %{
          "token" => %{
            "type" => "http",
            "scheme" => "bearer",
            "description" =>
              "name:password, the default user's password, or a token of FERRICSTORE.TOKEN"
          }
        },
        "schemas" => %{
          "Command" => %{
            "type" => "array",
            "minItems" => 1,
            "items" => %{"oneOf" => [%{"type" => "string"}, %{"type" => "number"}]},
            "example" => ["SET", "greeting", "hello", "EX", 60]
          },
          "Result" => %{
            "type" => "object",
            "properties" => %{"result" => %{}, "error" => %{"type" => "string"}}
          }
        }
      },
      "paths" => %{
        "/" => %{"post" => command("Runs a command", schema("Command"), schema("Result"))},
        "/pipeline" => %{
          "post" => command("Runs several commands", several("Command"), several("Result"))
        },
        "/multi-exec" => %{
          "post" =>
            command(
              "Runs several commands as a transaction",
              several("Command"),
              several("Result")
            )
        },
        "/subscribe/{channel}" => events("Messages of a channel"),
        "/psubscribe/{channel}" => events("Messages of all channels that match a pattern"),
        "/v1/keys" => %{
          "get" => %{
            "summary" => "Names of keys, in pages",
            "parameters" =>
              for(name <- ~w(match count type cursor), do: parameter("query", name)),
            "responses" =>
              responses(%{"200" => "keys, and the cursor of the next page: 0 after the last"})
          }
        },
        "/v1/keys/{key}" => %{
          "parameters" => [parameter("path", "key")],
          "get" =>
            "Returns a string as its bytes, and everything else as JSON"
            |> operation(%{
              "200" => "the value",
              "304" => "the value matches if-none-match",
              "412" => "the value does not match if-match",
              "404" => "no such key"
            })
            |> Map.put(
              "parameters",
              Enum.map(~w(if-match if-none-match), &parameter("header", &1))
            ),
          "put" =>
            "Stores a JSON document, or bytes"
            |> operation(changes())
            |> Map.merge(%{
              "parameters" => [parameter("query", "ttl") | conditions()],
              "requestBody" => body(~w(json octet-stream))
            }),
          "patch" =>
            "Applies a merge patch (RFC 7396) to a document"
            |> operation(changes())
            |> Map.merge(%{
              "parameters" => conditions(),
              "requestBody" => body(~w(merge-patch+json json))
            }),
          "delete" =>
            "Deletes the key"
            |> operation(Map.put(changes(), "404", "no such key"))
            |> Map.put("parameters", conditions())
        },
        "/v1/openapi.json" => %{
          "get" => operation("This description", %{"200" => "the description"})
        }
      }
    }
  end

  defp command(summary, request, result) do
    %{
      "summary" => summary,
      "parameters" => idempotency(),
      "requestBody" => %{
        "required" => true,
        "content" => %{"application/json" => %{"schema" => request}}
      },
      "responses" =>
        Map.put(responses(%{}), "200", %{
          "description" => "the reply",
          "content" => %{"application/json" => %{"schema" => result}}
        })
    }
  end

  defp events(summary) do
    %{
      "get" => subscription(summary <> ", with their line breaks"),
      "post" => subscription(summary <> ", each on one line")
    }
  end

  defp subscription(summary) do
    %{
      "summary" => summary,
      "parameters" => [parameter("path", "channel")],
      "responses" =>
        Map.put(responses(%{}), "200", %{
          "description" => "server-sent events",
          "content" => %{"text/event-stream" => %{}}
        })
    }
  end

  defp operation(summary, answers), do: %{"summary" => summary, "responses" => responses(answers)}

  defp responses(answers) do
    errors = %{
      "400" => "the request is invalid, or the command failed",
      "401" => "credentials are missing or wrong",
      "403" => "not permitted for this user, or for a browser without credentials",
      "408" => "the body arrives too slowly",
      "413" => "the body is larger than 32 MiB",
      "415" => "the encoding or patch format of the body is not supported",
      "422" => "the idempotency-key has been used for another request",
      "429" => "too many clients, failed logins or large requests",
      "503" => "the store cannot serve now"
    }

    for {status, text} <- Map.merge(errors, answers),
        into: %{},
        do: {status, %{"description" => text}}
  end

  defp changes,
    do: %{
      "204" => "done",
      "409" => "the key has another type, or other clients keep changing it",
      "412" => "the value does not match if-match or if-none-match"
    }

  defp conditions,
    do: Enum.map(~w(if-match if-none-match), &parameter("header", &1)) ++ idempotency()

  defp idempotency,
    do: Enum.map(~w(idempotency-key idempotency-seconds), &parameter("header", &1))

  defp parameter(place, name),
    do: %{
      "name" => name,
      "in" => place,
      "required" => place == "path",
      "schema" => %{"type" => "string"}
    }

  defp body(types), do: %{"content" => Map.new(types, &{"application/#{&1}", %{}})}
  defp schema(name), do: %{"$ref" => "#/components/schemas/#{name}"}
  defp several(name), do: %{"type" => "array", "items" => schema(name)}
end

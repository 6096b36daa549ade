defmodule FerricStore.Cluster.CatalogTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.Cluster.Catalog

  defp local(options), do: options |> start_store() |> Catalog.local()

  test "nodes that agree need no choice, however they got their password" do
    hash = Base.encode16(:crypto.hash(:sha256, "word"), case: :lower)
    a = local(password: "word", parameters: [{"maxmemory-clients", "1mb"}])
    b = local(parameters: [{"user", "default on ##{hash} ~* &* +@all"}])
    assert Catalog.choose(%{"a" => a, "b" => b}, nil) == {:ok, a}
    refute inspect(a) =~ ~r/\bword\b/
  end

  test "differences are named by node, without passwords or hashes" do
    a = local(password: "one", parameters: [{"user", "shop on >s"}, {"timeout", "9"}])
    b = local(parameters: [{"user", "shop on >other"}, {"user", "former on"}])
    catalogs = %{"a" => a, "b" => b, "c" => a}

    assert Catalog.choose(catalogs, nil) ==
             {:error,
              """
              the nodes have different users or settings:
                password: set on a, c; none on b
                setting timeout: "9" on a, c; the default on b
                user former: missing on a, c; present on b
                user shop: variant 1 on a, c; variant 2 on b
              Choose one node's with `cluster finalize --users-from NAME`\
              """}

    assert Catalog.choose(catalogs, "b") == {:ok, b}

    assert Catalog.choose(catalogs, "d") ==
             {:error, "cannot take the users from d: the nodes are a, b, c"}
  end

  test "adopting can be repeated, and changes nothing before the cluster is finalized" do
    store = start_store()
    own = Catalog.local(store)
    catalogs = %{"a" => own, "b" => local(password: "word")}
    assert {:error, "the nodes have different" <> _} = Catalog.adopt(catalogs, nil, store)
    for choice <- ["a", "b"], do: assert(Catalog.adopt(catalogs, choice, store) == :ok)
    assert Catalog.local(store) == own

    assert Catalog.adopt(%{"a" => %{}}, nil, store) ==
             {:error, "cannot commit the users and settings: the default user is missing"}
  end
end

defmodule FerricStore.Docs.LinksTest do
  @moduledoc "Relative links in Markdown files lead to files and headings that exist."
  use ExUnit.Case, async: true

  # Build output, data and third-party code. Hidden directories are skipped too.
  @skipped ~w(_build target deps node_modules data tmp doc priv)

  test "all relative links and anchors resolve" do
    files = markdown_files(".")
    assert "./docs/reference/limits.md" in files
    assert Enum.flat_map(files, &broken_links/1) == []
  end

  # The published documentation omits the source folders.
  test "the manual does not link to the README of a source folder" do
    found =
      for page <- markdown_files("docs"),
          link <- links(page),
          link =~ ~r{(^|/)(native|lib)/(.*/)?README\.md},
          do: {page, link}

    assert found == []
  end

  test "missing files and headings are reported, and code is ignored" do
    dir = Path.join(System.tmp_dir!(), "ferricstore-links-#{System.pid()}")
    File.mkdir_p!(dir)
    on_exit(fn -> File.rm_rf!(dir) end)
    page = Path.join(dir, "page.md")

    File.write!(page, """
    # The `check` tool, in short
    ## Twice
    ## Twice
    [a](#the-check-tool-in-short) [b](page.md#twice-1) [c](https://example.com/x) `[d](code.md)`
    [wrapped
    text](gone.md) [e](page.md#comment) <img src="gone.png"> [f](gone-too.md "title")

    [label]: undefined.md

    ```sh
    # comment
    [g](fenced.md)
    ```
    """)

    assert Enum.sort(for {^page, link} <- broken_links(page), do: link) ==
             ~w(gone-too.md gone.md gone.png page.md#comment undefined.md)
  end

  defp markdown_files(path) do
    case File.lstat!(path).type do
      :directory ->
        for name <- File.ls!(path),
            name not in @skipped and not String.starts_with?(name, "."),
            file <- markdown_files(Path.join(path, name)),
            do: file

      _other ->
        if Path.extname(path) == ".md", do: [path], else: []
    end
  end

  defp broken_links(file) do
    for link <- links(file), not resolves?(file, URI.parse(link)), do: {file, link}
  end

  @spec links(Path.t()) :: [String.t()]
  defp links(file) do
    text = String.replace(prose(file), ~r/`[^`]*`/, "")

    for pattern <- [~r/\]\(([^)\s]+)/, ~r/\b(?:src|href)="([^"]+)"/, ~r/^\[[^\]]+\]: +(\S+)/m],
        [link] <- Regex.scan(pattern, text, capture: :all_but_first),
        URI.parse(link).scheme == nil,
        do: link
  end

  defp resolves?(file, %URI{path: path, fragment: anchor}) do
    target = if path, do: Path.expand(URI.decode(path), Path.dirname(file)), else: file

    File.exists?(target) and
      (anchor == nil or Path.extname(target) != ".md" or anchor in anchors(target))
  end

  # As GitHub derives them from headings: repeated ones get the suffixes -1, -2 and so on.
  defp anchors(file) do
    slugs =
      for [heading] <- Regex.scan(~r/^#+ +(.+)$/m, prose(file), capture: :all_but_first) do
        heading
        |> String.downcase()
        |> String.replace(~r/[^\p{L}\p{N}_ -]/u, "")
        |> String.replace(" ", "-")
      end

    for {slug, count} <- Enum.frequencies(slugs), index <- 0..(count - 1) do
      if index == 0, do: slug, else: "#{slug}-#{index}"
    end
  end

  defp prose(file), do: String.replace(File.read!(file), ~r/^ *```.*?^ *```/ms, "")
end

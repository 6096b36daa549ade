// Links that VitePress does not check by itself: those to source files, and those to headings.

import { existsSync, readFileSync } from "node:fs";
import { posix } from "node:path";

// A plugin for markdown-it. The site has no source files, so a link to one becomes its path.
export function sourceLinks(markdown) {
  markdown.core.ruler.push("source-links", ({ tokens, env }) => {
    const inline = tokens.flatMap((token) => token.children ?? []);
    for (const [index, open] of inline.entries()) {
      const link = open.type === "link_open" && open.attrGet("href").split("#")[0];
      if (!link || link.includes(":")) continue;
      if (link.endsWith(".md") && existsSync(posix.join(env.path, "..", link))) continue;
      const file = posix.join(env.relativePath, "..", link);
      if (!existsSync(file)) throw new Error(`${env.relativePath}: ${link} does not exist`);
      const close = inline.slice(index).find(({ type }) => type === "link_close");
      const path = ` (<code>${markdown.utils.escapeHtml(file)}</code>)`;
      const isNamed = inline[index + 1].content === file;
      Object.assign(open, { type: "html_inline", content: "" });
      Object.assign(close, { type: "html_inline", content: isNamed ? "" : path });
    }
  });
}

export function* brokenAnchors({ pages, outDir, site }) {
  const built = pages.map((page) => page.replace(/md$/, "html"));
  const html = new Map(built.map((page) => [page, readFileSync(`${outDir}/${page}`, "utf8")]));
  let checked = 0;
  for (const [page, text] of html) {
    for (const [, link, anchor] of text.matchAll(/href="([^":#]*)#([^"]+)"/g)) {
      const relative = link ? posix.join(page, "..", link) : page;
      // The sidebar's links are absolute.
      const target = html.get(link.startsWith("/") ? link.slice(site.base.length) : relative);
      if (!target?.includes(` id="${decodeURIComponent(anchor)}"`)) {
        yield `${page}: there is no heading ${link}#${anchor}`;
      }
      checked++;
    }
  }
  if (checked === 0) yield "found no link to a heading";
}

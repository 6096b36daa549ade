// The settings of VitePress. scripts/docs runs it in the checkout's root, on a copy of the pages.

import { readFileSync } from "node:fs";
import { posix } from "node:path";
import { slug } from "github-slugger";
import { brokenAnchors, sourceLinks } from "./links.js";

// The sections and links of the manual's index. A page has its own title, and a part of a page the
// text of its link.
const sidebar = readFileSync("docs/README.md", "utf8")
  .split(/^## /m)
  .slice(1)
  .map((section) => ({
    text: section.split("\n")[0],
    collapsed: true,
    items: [...section.matchAll(/\[(.+?)\]\((.+?\.md)(#.+?)?\)/g)].map(([, text, link, anchor]) => {
      const page = posix.join("docs", link);
      if (anchor) return { text: text[0].toUpperCase() + text.slice(1), link: `/${page}${anchor}` };
      return { text: readFileSync(page, "utf8").match(/^# (.+)/m)[1], link: `/${page}` };
    }),
  }));

const wholePages = sidebar.flatMap(({ items }) => items).filter(({ link }) => !link.includes("#"));

// VitePress would place a page at its first link, even if that leads to only a part of it.
function addNeighbors({ relativePath, frontmatter }) {
  const index = wholePages.findIndex(({ link }) => link === `/${relativePath}`);
  if (index < 0) return;
  frontmatter.prev = wholePages[index - 1] ?? false;
  frontmatter.next = wholePages[index + 1] ?? false;
}

function unlistedPages({ pages }) {
  const listed = wholePages.map(({ link }) => link.slice(1));
  return pages
    .filter((page) => page.startsWith("docs/") && ![...listed, "docs/README.md"].includes(page))
    .map((page) => `docs/README.md does not list ${page}`);
}

// Vue would take `{{` for an expression.
function literalCode(markdown) {
  const render = markdown.renderer.rules.code_inline;
  markdown.renderer.rules.code_inline = (...args) => render(...args).replace("<code", "<code v-pre");
}

export default {
  title: "FerricStore",
  description: "A durable, Redis-compatible data store",
  base: process.env.FERRIC_DOCS_BASE ?? "/",
  outDir: "../site",
  ignoreDeadLinks: "localhostLinks",
  head: [["link", { rel: "icon", href: "data:," }]],
  // The pages are written for GitHub: its anchors, and no meaning for braces.
  markdown: {
    anchor: { slugify: slug },
    attrs: { disable: true },
    config: (markdown) => markdown.use(sourceLinks).use(literalCode),
  },
  themeConfig: {
    sidebar,
    outline: [2, 3],
    nav: [
      { text: "Contents", link: "/docs/README" },
      { text: "Checklist", link: "/docs/operations/checklist" },
      { text: "Failures", link: "/docs/operations/failures" },
      { text: "Restore", link: "/docs/operations/restore" },
      { text: "Errors", link: "/docs/reference/errors" },
    ],
    search: {
      provider: "local",
      options: {
        detailedView: true,
        // People paste whole messages, whose short words would otherwise match everything.
        miniSearch: {
          searchOptions: { fuzzy: false, prefix: (_term, index, all) => index === all.length - 1 },
        },
      },
    },
  },
  // The search index is one chunk, which only a search loads.
  vite: { build: { chunkSizeWarningLimit: 2000 } },
  transformPageData: addNeighbors,
  buildEnd(site) {
    const problems = [...unlistedPages(site), ...brokenAnchors(site)];
    if (problems.length > 0) throw new Error(problems.join("\n"));
  },
};

// Clicks through the dashboard of a cluster in Chromium. scripts/check dashboard starts the nodes, and says where they are.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { readFile } from "node:fs/promises";
import { after, afterEach, test } from "node:test";
import { chromium } from "playwright-core";

const { CHROMIUM, TOOL, LEADER_URL, FOLLOWER_URL, FOLLOWER_PIDS, FERRICSTORE_PASSWORD, SCREENSHOTS } = process.env;
const MARKUP = "<img src=x onerror=alert(1)>";

/** A command that makes a key, and something that its viewer has to show. */
const VALUES = [
  ["SET shop:greeting 'Grüße aus Köln' EX 86400", "Grüße aus Köln"],
  [
    `JSON.SET shop:order:1042 $ '{"customer":"Ada","total":59.9,"items":[{"sku":"A-17","count":2}],"paid":true}'`,
    '"sku": "A-17"',
  ],
  [`RPUSH shop:queue ${Array.from({ length: 150 }, (_, n) => `job-${n}`).join(" ")}`, "job-99"],
  ["HSET shop:user:1 name Ada city London", "London"],
  ["SADD shop:tags books music", "music"],
  ["ZADD shop:ranking 97.5 ada 88 grace", "97.5"],
  ["XADD shop:events * kind paid\nXGROUP CREATE shop:events billing 0", "kind: paid"],
  ["BF.ADD shop:seen a", "Capacity"],
  ["CF.ADD shop:coupons a", "Number of buckets"],
  ["CMS.INITBYDIM shop:views 20 4", "depth"],
  ["TOPK.RESERVE shop:bestsellers 3\nTOPK.ADD shop:bestsellers teapot", "teapot"],
  ["TS.ADD shop:visitors 1000 17 LABELS door north", "north"],
  ["VADD shop:products VALUES 2 1 0 kettle", "kettle"],
  ["TDIGEST.CREATE shop:delivery-times", "Compression"],
];

const cli = (...lines) => execFileSync(TOOL, ["cli", "-e"], { input: lines.join("\n"), encoding: "utf8" });

cli(
  ...VALUES.map(([command]) => command),
  `EVAL "redis.call('SET', KEYS[1], string.rep('x', 5000000))" 1 shop:catalogue`,
  "ACL SETUSER reader on >word ~* +@read",
  "CONFIG SET password-hash argon2id",
  "ACL SETUSER operator on >word %R~* +@all",
  "SELECT 2",
  `SET "\\xff${MARKUP}" "${MARKUP}"`,
  "SLOWLOG RESET",
  "CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 500",
  "KEYS slow:*",
  "CONFIG SET slowlog-log-slower-than 10000000",
);

const browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--disable-quic"] });
const page = await browser.newPage({ viewport: { width: 1280, height: 860 } });
page.setDefaultTimeout(60_000);
after(() => browser.close());
// Each test starts where the last one ended, so after a failure the others would only time out.
afterEach((context) => context.passed === false && page.setDefaultTimeout(5_000));

const wrong = [];
page.on("pageerror", (error) => wrong.push(error.stack));
page.on("dialog", () => wrong.push("a value was run as a script"));
page.on("console", (message) => message.text().includes("Content Security Policy") && wrong.push(message.text()));
page.on("request", (request) => request.url().startsWith("http://127.0.0.1:") || wrong.push(request.url()));

const card = (name) => page.getByRole("region", { name, exact: true });
const shows = (part, text) => part.getByText(text).first().waitFor();
const follow = (name) => page.getByRole("link", { name, exact: true }).click();
const press = (name, part = page) => part.getByRole("button", { name, exact: name !== "Log out" }).click();
const screenshot = (name) => page.screenshot({ path: `${SCREENSHOTS}/dashboard-${name}.png` });

async function logIn(user, password) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await press("Log in");
}

/** Has the server loaded for as long as a test runs. */
function load(context, ...words) {
  const child = spawn(TOOL, ["bench", "-c", "2", "-r", "2000", "--seconds", "60", ...words], { stdio: "ignore" });
  context.after(() => child.kill());
}

test("a follower shows the data", async () => {
  await page.goto(FOLLOWER_URL);
  await logIn("", FERRICSTORE_PASSWORD);
  await shows(card("Memory"), "of a budget of");
  await follow("Keys");
  await page.getByLabel("Pattern").fill("shop:greeting");
  await press("Search");
  await follow("shop:greeting");
  await shows(card("Value"), "Grüße aus Köln");
});

test("only administrators get in", async () => {
  await page.goto(LEADER_URL);
  await logIn("", "guess");
  await shows(page, "Wrong user or password");
  await logIn("reader", "word");
  await shows(page, "not an administrator");
  await logIn("", FERRICSTORE_PASSWORD);
  await shows(card("Memory"), "of a budget of");
});

test("the overview follows the load", async (context) => {
  load(context, "-P", "16", "-t", "hset");
  load(context, "GET", "shop:greeting");
  await shows(page.locator(".large dd").first(), /\d{3}|K|M/);
  await shows(card("Commands"), "HSET");
  for (let points = 0; points < 10; points++) await page.waitForResponse("**/figures");
  await screenshot("overview");
});

test("the memory bar leaves the unused budget empty", async () => {
  const width = async (part) => (await card("Memory").locator(part).boundingBox()).width;
  assert.ok((await width(".unused")) > (await width(".bar")) / 2);
});

test("the hottest and the largest key come first", async (context) => {
  load(context, "HGET", "shop:user:1", "name");
  await follow("Top keys");
  await shows(card("Hottest keys").getByRole("row").nth(1), "shop:user:1");
  await press("Measure");
  await shows(card("Largest keys").getByRole("row").nth(1), "shop:catalogue");
});

test("an index is listed and answers a query", async () => {
  const documents = Array.from({ length: 30 }, (_, n) => `HSET book:${n} year ${n} title "Grüße ${MARKUP}"`);
  cli("SELECT 3", "FT.CREATE books PREFIX 1 book: SCHEMA title TEXT year NUMERIC SORTABLE", ...documents);
  await follow("Indexes");
  await shows(card("Search indexes"), "No indexes");
  await page.getByLabel("Database").fill("3");
  await press("Show");
  await shows(card("Search indexes"), "title TEXT, year NUMERIC");
  await shows(card("Search indexes"), "Ready");
  await page.getByLabel("Query", { exact: true }).fill("grüße @year:[5 +inf]");
  await press("Run");
  await shows(card("Try a query"), "Matches: 25");
  await press("Load more");
  await card("Try a query").getByRole("link").nth(24).waitFor();
  await shows(card("Try a query"), `title: Grüße ${MARKUP}`);
  await screenshot("indexes");
  await page.getByLabel("Query", { exact: true }).fill("@nothing:{a}");
  await press("Run");
  await shows(card("Try a query").getByRole("alert"), "nothing");
  cli("SELECT 3", "FLUSHDB");
});

test("each type has a viewer", async () => {
  await follow("Keys");
  await page.getByLabel("Pattern").fill("shop:*");
  await press("Search");
  for (const [command, text] of VALUES) {
    await follow(command.split(" ")[1]);
    await shows(card("Value"), text);
  }
  assert.equal(await card("Keys").getByRole("link").count(), VALUES.length + 1);
  await follow("shop:events");
  await shows(card("Value"), "billing");
  await follow("shop:queue");
  await press("Load more", card("Value"));
  await shows(card("Value"), "job-149");
});

test("it is dark where the system is", async () => {
  const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const light = await background();
  await page.emulateMedia({ colorScheme: "dark" });
  assert.notEqual(await background(), light);
  await follow("shop:order:1042");
  await shows(card("Value"), "customer");
});

test("bytes and markup in keys and values are shown as text", async () => {
  await page.getByLabel("Pattern").fill("");
  await page.getByLabel("Database").fill("2");
  await press("Search");
  await follow(`\\xff${MARKUP}`);
  await shows(card("Value").locator("pre"), MARKUP);
});

const dialog = page.getByRole("dialog");
const row = (text) => card("Value").getByRole("row").filter({ hasText: text });

async function open(key, ...setUp) {
  cli(...setUp);
  await page.goto(`${LEADER_URL}#keys?${new URLSearchParams({ db: 0, key })}`);
  await card("Value").getByRole("heading", { name: key }).waitFor();
}

/** Presses a button, fills its dialog in and confirms it. */
async function submit(label, fields, part = card("Value")) {
  await press(label, part);
  for (const [name, value] of Object.entries(fields)) await dialog.getByRole("textbox", { name }).fill(value);
  await dialog.locator("[type=submit]").click();
}

async function change(...what) {
  await submit(...what);
  await dialog.waitFor({ state: "detached" });
}

test("a sorted set is in the order of its scores", async () => {
  await open("edit:ranking", "ZADD edit:ranking 10 amy 9 zed -inf max");
  await shows(card("Value"), "amy");
  assert.match(await card("Value").innerText(), /max.*zed.*amy/s);
});

test("an edit keeps the TTL, and bytes that are not text", async () => {
  await open("edit:text", 'SET edit:text "a\\r\\n\\xff\\\\" EX 5000');
  await press("Edit");
  await dialog.getByRole("textbox").press("Control+End");
  await dialog.getByRole("textbox").pressSequentially("!");
  await press("Save");
  await shows(card("Value").locator("pre"), "!");
  assert.equal(
    cli('SET edit:same "a\\r\\n\\xff\\\\!"', "LCS edit:text edit:same LEN", "STRLEN edit:text"),
    "OK\n6\n6\n",
  );
  assert.ok(Number(cli("TTL edit:text")) > 0);
});

test("an edit of a value that changed meanwhile is refused", async () => {
  await open("edit:race", "SET edit:race old");
  await shows(card("Value").locator("pre"), "old");
  cli("SET edit:race newer");
  await submit("Edit", { Value: "mine" });
  await shows(dialog, "changed after it was loaded");
  await press("Cancel");
  assert.equal(cli("GET edit:race"), "newer\n");
});

test("elements and documents are added, edited and removed", async () => {
  await open("edit:list", "RPUSH edit:list same other same");
  await change("Remove", {}, row("same").last());
  await change("Add", { Element: "größer" });
  await change("Edit", { Element: "second" }, row("other"));
  assert.equal(cli("LRANGE edit:list 0 -1"), "same\nsecond\ngrößer\n");
  await open("edit:hash", "HSET edit:hash city London");
  await press("Remove", row("city"));
  await shows(dialog, "Field: city");
  await press("Cancel", dialog);
  await change("Edit", { Value: "Paris" }, row("city"));
  await open("edit:scores", "ZADD edit:scores 0.1 ada");
  await change("Edit", { Score: "7" }, row("ada"));
  await open("edit:json", `JSON.SET edit:json $ '{"a":1}'`, "EXPIRE edit:json 5000");
  await change("Edit", { Document: '{"a": 2}' });
  assert.equal(cli("HGET edit:hash city", "ZSCORE edit:scores ada", "JSON.GET edit:json"), 'Paris\n7\n{"a":2}\n');
  assert.ok(Number(cli("TTL edit:json")) > 0);
});

test("a key is created, given a TTL and deleted", async () => {
  await page.getByLabel("Database").fill("0");
  await press("Search");
  await change("New key", { Key: "edit:new", Value: "fresh" }, card("Keys"));
  await shows(card("Value").locator("pre"), "fresh");
  await submit("Set TTL", { Seconds: "0" });
  await shows(dialog, "at least 1");
  await press("Cancel");
  await change("Set TTL", { Seconds: "5000" });
  assert.ok(Number(cli("TTL edit:new")) > 0);
  await change("Remove TTL", {});
  assert.equal(cli("TTL edit:new"), "-1\n");
  await change("Delete key", {});
  assert.equal(cli("EXISTS edit:new"), "0\n");
});

async function search(pattern) {
  await page.getByLabel("Pattern").fill(pattern);
  await page.getByLabel("Pattern").press("Enter");
}

test("each panel and dialog names its database, and another database closes the value", async () => {
  await open("both", "SET both production", "SELECT 3", "SET both staging");
  await shows(card("Value"), "Database 0");
  await page.getByLabel("Database").fill("3");
  await card("Value").waitFor({ state: "detached" });
  await shows(card("Keys"), "Database 3");
  await search("both");
  await follow("both");
  await shows(card("Value"), "staging");
  await press("Delete key");
  assert.match(await dialog.innerText(), /Database 3.*both/s);
  await page.keyboard.press("Enter");
  await card("Value").waitFor({ state: "detached" });
  assert.equal(cli("GET both", "SELECT 3", "EXISTS both"), "production\nOK\n0\n");
});

test("a link to another database takes the list and the form along", async () => {
  await open("both");
  await shows(card("Keys"), "Database 0");
  await card("Keys").getByRole("link", { name: "both" }).waitFor();
  assert.equal(await page.getByLabel("Database").inputValue(), "0");
  await page.getByLabel("Database").fill("99");
  await shows(card("Keys").getByRole("alert"), "out of range");
  assert.doesNotMatch(await card("Keys").innerText(), /No key/);
  await open("both");
});

test("a value is read again by its button, its link, a search and the timer", async () => {
  const refreshes = {
    button: () => press("Refresh"),
    link: () => follow("both"),
    search: () => press("Search"),
  };
  for (const [value, refresh] of Object.entries(refreshes)) {
    cli(`SET both ${value}`);
    await refresh();
    await shows(card("Value").locator("pre"), value);
  }
  await page.getByLabel("Auto-refresh").check();
  for (const value of ["first", "second"]) {
    cli(`SET both ${value}`);
    await shows(card("Value").locator("pre"), value);
  }
  cli("DEL both", "HSET both now hash");
  await row("now").waitFor();
  cli("DEL both");
  await shows(card("Value"), "does not exist");
});

test("an exact name is found without a scan, also if it looks like a pattern", async () => {
  cli("MSET cart[1] x user:17 x user:170 x");
  const scans = [];
  const note = (request) => request.postData()?.includes(`"${btoa("SCAN")}"`) && scans.push(request.url());
  page.on("request", note);
  await search("user:17");
  await card("Keys").getByRole("link", { name: "user:17", exact: true }).waitFor();
  assert.equal(await card("Keys").getByRole("link").count(), 1);
  await search("user:1");
  await shows(card("Keys"), "No key has this name");
  page.off("request", note);
  assert.deepEqual(scans, []);
  await search("cart[1]");
  await card("Keys").getByRole("link", { name: "cart[1]" }).waitFor();
});

test("names that differ in invisible characters look different, and can be typed", async () => {
  const names = [
    "odd",
    "odd\\x20",
    "odd\\n",
    "odd\\t",
    "odd\\xc2\\xa0",
    "odd\\xe2\\x80\\x8b",
    "odd\\xff",
    "odde\\xcc\\x81",
  ];
  cli(...names.map((name) => `SET "${name}" x`));
  await search("odd*");
  await card("Keys").getByRole("link", { name: "odd\\xff" }).waitFor();
  assert.deepEqual((await card("Keys").getByRole("link").allInnerTexts()).sort(), names.toSorted());
  await search("odd\\n");
  await card("Keys").getByRole("link", { name: "odd\\xff" }).waitFor({ state: "detached" });
  await follow("odd\\n");
  await shows(card("Value").getByRole("heading"), "\\n");
  await press("Rename");
  assert.equal(await dialog.getByRole("textbox").inputValue(), "odd\\n");
  await press("Cancel");
});

test("Enter submits a dialog, except in a value of several lines", async () => {
  await press("New key");
  await dialog.getByRole("textbox", { name: "Key" }).press("Enter");
  assert.equal(await page.evaluate(() => document.activeElement.name), "Value");
  await page.keyboard.press("Enter");
  await shows(dialog, "needs a name");
  await dialog.getByRole("textbox", { name: "Key" }).fill("edit:enter");
  await dialog.getByRole("textbox", { name: "Value" }).fill("one");
  for (const key of ["Shift+Enter", "2", "Enter"]) await page.keyboard.press(key);
  await shows(card("Value").locator("pre"), "one");
  await press("Edit");
  for (const key of ["Control+End", "Enter", "3", "Control+Enter"]) await dialog.getByRole("textbox").press(key);
  await dialog.waitFor({ state: "detached" });
  assert.equal(cli("GET edit:enter"), "one\n2\n3\n");
});

test("a held Enter does not confirm the dialog that it opened", async () => {
  await open("edit:held", "SET edit:held kept");
  await card("Value").getByRole("button", { name: "Delete key" }).focus();
  await page.keyboard.down("Enter");
  await dialog.waitFor();
  await page.keyboard.down("Enter");
  await page.keyboard.up("Enter");
  assert.ok(await dialog.locator("[type=submit]").isEnabled());
  await press("Cancel");
  assert.equal(cli("GET edit:held"), "kept\n");
});

test("a changed field is not removed, and a deleted key is not created again", async () => {
  await open("edit:stale", 'HSET edit:stale seen old "other\\n" x');
  await page.getByLabel("contains").fill("other\\n");
  await press("Find");
  await row("seen").waitFor({ state: "detached" });
  await row("other").waitFor();
  cli('HSET edit:stale "other\\n" unseen');
  await submit("Remove", {}, row("other"));
  await shows(dialog, "changed after it was loaded");
  await press("Cancel");
  cli("DEL edit:stale");
  await submit("Add", { Field: "new", Value: "x" });
  await shows(dialog, "no longer exists");
  await press("Cancel");
  assert.equal(cli("EXISTS edit:stale"), "0\n");
});

test("a late reply does not close the key that was opened meanwhile", async () => {
  await open("edit:slow", "MSET edit:slow x edit:next y");
  await search("edit:slow");
  await card("Keys").getByRole("link", { name: "edit:slow" }).waitFor();
  const held = new Promise((resolve) => page.route("**/console?*", resolve, { times: 1 }));
  await submit("Delete key", {});
  const route = await held;
  await page.keyboard.press("Escape");
  await open("edit:next");
  await route.continue();
  await shows(card("Keys"), "No key has this name");
  assert.match(page.url(), /next$/);
});

test("a rename keeps the TTL and overwrites no key", async () => {
  await open("edit:old", "SET edit:old mine EX 5000", "SET edit:taken theirs");
  await submit("Rename", { "New name": "edit:taken" });
  await shows(dialog, "already exists");
  await press("Cancel");
  await change("Rename", { "New name": "edit:renamed" });
  await card("Value").getByRole("heading", { name: "edit:renamed" }).waitFor();
  assert.equal(cli("MGET edit:old edit:taken edit:renamed"), "\ntheirs\nmine\n");
  assert.ok(Number(cli("TTL edit:renamed")) > 0);
});

test("each kind of collection can be searched beyond its first page", async () => {
  for (const [key, command] of Object.entries({
    hash: "'HSET', KEYS[1], item, n",
    set: "'SADD', KEYS[1], item",
    zset: "'ZADD', KEYS[1], n, item",
    list: "'RPUSH', KEYS[1], item",
    stream: "'XADD', KEYS[1], '*', 'name', item",
  })) {
    const fill = `for n = 1, 1500 do local item = 'item[' .. n .. ']' redis.call(${command}) end`;
    await open(`find:${key}`, `EVAL "${fill}" 1 find:${key}`);
    await card("Value").getByRole("row").nth(50).waitFor();
    await page.getByLabel("contains").fill("m[*234]");
    await page.getByLabel("contains").press("Enter");
    await card("Value").getByRole("row").nth(3).waitFor({ state: "detached" });
    await row("item[234]").waitFor();
    await row("item[1234]").waitFor();
  }
});

test("a field's TTL is shown, set, kept by an edit and removed", async () => {
  await open("edit:session", "HSET edit:session token abc user ada");
  await change("TTL", { Seconds: "7200" }, row("token"));
  await shows(row("token"), "expires in 2 h");
  await change("Edit", { Value: "def" }, row("token"));
  await shows(row("def"), "expires in");
  await change("TTL", { Seconds: "" }, row("token"));
  assert.equal(cli("HTTL edit:session FIELDS 2 token user"), "-1\n-1\n");
  await row("user").waitFor();
  cli("HDEL edit:session user");
  await submit("TTL", { Seconds: "60" }, row("user"));
  await shows(dialog, "no longer exists");
  await press("Cancel");
});

test("JSON in a string is indented without changing its numbers", async () => {
  const stored = '{"id":12345678901234567890,"price":1.50,"tags":[],"note":"a, \\"b\\": {"}';
  await open("edit:cached", `SET edit:cached '${stored}'`);
  const shown = card("Value").locator("pre");
  const indented = '{\n  "id": 12345678901234567890,\n  "price": 1.50,\n  "tags": [],\n  "note": "a, \\"b\\": {"\n}';
  assert.equal(await shown.innerText(), indented);
  await page.getByLabel("Format JSON").uncheck();
  await shows(shown, stored);
});

const fact = (name) => card("Value").locator(".facts div").filter({ hasText: name }).locator("dd");
const legend = () => card("Value").locator(".u-legend");

/** How much of the chart's height its lines cover, from 0 to 1. */
const drawnHeight = () =>
  card("Value")
    .locator("canvas")
    .evaluate(async (canvas) => {
      await new Promise(requestAnimationFrame);
      const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
      const rows = new Set();
      for (let at = 0; at < data.length; at += 4) {
        // The grid and the labels are grey.
        if (data[at + 3] > 128 && Math.abs(data[at] - data[at + 2]) > 80) rows.add(Math.floor(at / 4 / canvas.width));
      }
      return rows.size / canvas.height;
    });

test("a long time series is drawn from a bounded number of buckets, with its settings, labels and rules", async () => {
  const value = "math.floor(-40 + 60 * math.sin(n / 229) + 25 * math.sin(n / 1900) + n * 7919 % 13) / 10";
  const fill = `for n = 1, 20000 do redis.call('TS.ADD', KEYS[1], 1767225600000 + n * 60000, ${value}) end`;
  const lengths = [];
  await page.route("**/commands?*", async (route) => {
    const response = await route.fetch();
    if (route.request().postData().includes(btoa("TS.RANGE"))) lengths.push((await response.json())[0].result.length);
    await route.fulfill({ response });
  });
  await open(
    "roof",
    `TS.CREATE roof RETENTION 2592000000 DUPLICATE_POLICY last LABELS unit celsius note "${MARKUP.replace("(1)", "")}"`,
    "TS.CREATE {roof}:hours",
    "TS.CREATERULE roof {roof}:hours AGGREGATION avg 3600000",
    `EVAL "${fill}" 1 roof`,
  );
  await shows(card("Value"), "Minimum and maximum of every 41 min");
  await page.unroute("**/commands?*");
  assert.deepEqual(lengths, [501, 489]);
  assert.ok((await drawnHeight()) > 0.4, "values below zero are drawn");
  assert.equal(await fact("Samples").innerText(), "20,000");
  assert.equal(await fact("Retention").innerText(), "30 days");
  assert.equal(await fact("Duplicate policy").innerText(), "last");
  await shows(row("note"), "<img src=x");
  assert.match(await row("{roof}:hours").innerText(), /avg\s+1 h/);
  for (const [name, width] of Object.entries({ narrow: 375, wide: 1280 })) {
    await page.setViewportSize({ width, height: 860 });
    await card("Value").locator(".u-over").hover();
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), name);
    await screenshot(`series-${name}`);
  }

  await page.getByLabel("Period").selectOption("Last hour");
  await shows(card("Value"), "Samples in this period: 61");
  await follow("{roof}:hours");
  await shows(fact("Downsampled from"), "roof");
  await shows(card("Value"), "Samples in this period: 333");
});

test("a time series is drawn as it grows from nothing, also with NaN", async () => {
  await open("sensor", "TS.CREATE sensor");
  await shows(card("Value"), "no samples");
  await page.getByLabel("Auto-refresh").check();
  cli("TS.ADD sensor 1000 0.1");
  await shows(legend(), /^0\.1$/);
  assert.ok((await drawnHeight()) > 0, "a single sample is a dot");
  cli("TS.MADD sensor 2000 1234 sensor 3000 nan");
  await shows(fact("Newest value"), "NaN");
  assert.ok((await drawnHeight()) > 0.4);
});

test("timestamps that are no dates, and extreme values, do not break the chart", async () => {
  const fill = "for n = 1000, 1999 do redis.call('TS.ADD', KEYS[1], '922337203685477' .. n, n) end";
  await open("nanos", `EVAL "${fill}" 1 nanos`);
  await shows(fact("Oldest"), "9223372036854771000");
  await shows(card("Value"), "every 3 ms");
  assert.ok((await drawnHeight()) > 0.4);
  for (const [key, values] of Object.entries({
    huge: ["1.7e308", "-1.7e308", 1],
    close: ["1e17", "100000000000000016", "1e17"],
    tiny: ["5e-324", "1e-300", 0],
    missing: ["nan", "nan", "nan"],
  })) {
    await open(key, ...values.map((value, at) => `TS.ADD ${key} ${at} ${value}`));
    await shows(card("Value"), "Samples in this period: 3");
    assert.equal((await drawnHeight()) > 0, key !== "missing", key);
  }
});

test("a vector set lists its elements in pages, and the nearest neighbors of one", async () => {
  // Points on an arc, so that the neighbors of each are those with the nearest numbers.
  const add = "redis.call('VADD', KEYS[1], 'VALUES', 2, math.cos(n / 50), math.sin(n / 50), 'p' .. n, 'NOQUANT'";
  const fill = `for n = 100, 249 do ${add}, 'SETATTR', cjson.encode({n = n})) end`;
  await open("arc", `EVAL "${fill}" 1 arc`, `VADD arc VALUES 2 1 0.5 "\\xff${MARKUP}" NOQUANT SETATTR "${MARKUP}"`);
  await shows(row("p199"), '{"n":199}');
  assert.equal(await fact("Length").innerText(), "151");
  assert.equal(await fact("Dimensions").innerText(), "2");
  assert.equal(await fact("Quantization").innerText(), "none");
  assert.equal(await row("p200").count(), 0);
  await press("Load more", card("Value"));
  await shows(row("\\xff"), "<img src=x");

  await page.getByLabel("Element begins with").fill("p10");
  await press("Find", card("Value"));
  await row("p110").waitFor({ state: "detached" });
  assert.equal(await row(/p10\d/).count(), 10);

  const neighbors = card("Neighbors").locator("tbody tr");
  const names = () => neighbors.locator("td:first-child").allInnerTexts();
  await press("Neighbors", row("p100"));
  await shows(card("Neighbors"), "Vector: -0.416, 0.909");
  assert.deepEqual(
    await names(),
    Array.from({ length: 10 }, (_, at) => `p${101 + at}`),
  );
  assert.match(await neighbors.last().innerText(), /0\.9900\s+\{"n":110\}/);
  for (const [name, width] of Object.entries({ narrow: 375, wide: 1280 })) {
    await page.setViewportSize({ width, height: 860 });
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), name);
    await screenshot(`vectors-${name}`);
  }

  await card("Neighbors").getByLabel("Filter").fill(".n >");
  await press("Apply");
  await shows(card("Neighbors"), "syntax error");
  await card("Neighbors").getByLabel("Filter").fill(".n % 50 == 0");
  await press("Apply");
  await shows(card("Neighbors"), "p150");
  assert.deepEqual(await names(), ["p150", "p200"]);
  await press("Neighbors", neighbors.last());
  await shows(card("Neighbors"), "p100");
  assert.deepEqual(await names(), ["p150", "p100"]);

  cli("VREM arc p200");
  await press("Refresh", card("Value"));
  await shows(card("Neighbors"), "element not found");
  await press("Close", card("Neighbors"));
  await card("Neighbors").waitFor({ state: "detached" });
});

test("long attributes of a vector set are not decoded again at each render", async () => {
  await open("essays", ...["a", "b"].map((name) => `VADD essays VALUES 1 1 ${name} SETATTR ${name.repeat(5000)}`));
  await press("Neighbors", row("aaa…"));
  await shows(card("Neighbors"), "bbb…");
  await page.evaluate(() => {
    const { decode } = TextDecoder.prototype;
    window.longestDecoded = 0;
    TextDecoder.prototype.decode = function (bytes) {
      window.longestDecoded = Math.max(window.longestDecoded, bytes.length);
      return decode.call(this, bytes);
    };
  });
  await press("Close", card("Neighbors"));
  await card("Neighbors").waitFor({ state: "detached" });
  assert.ok((await page.evaluate(() => window.longestDecoded)) < 5000);
});

async function downloaded() {
  const [file] = await Promise.all([page.waitForEvent("download"), press("Download")]);
  return readFile(await file.path());
}

test("a whole value can be loaded and downloaded", async () => {
  await open("edit:long", 'SETRANGE edit:long 70000 "\\xffend"');
  await press("Load all");
  await shows(card("Value").locator("pre"), "end");
  assert.deepEqual(await downloaded(), Buffer.concat([Buffer.alloc(70_000), Buffer.from("\xffend", "latin1")]));
  await open("edit:wide", `HSET edit:wide größe "\\xff" long ${"x".repeat(3000)}end`);
  await press("Show all");
  await shows(card("Value"), "xend");
  assert.deepEqual(JSON.parse(await downloaded())[0], { field: "größe", value: { base64: "/w==" } });
  await open("find:list");
  assert.equal(JSON.parse(await downloaded()).length, 1500);
});

test("buttons keep their labels on one line at both widths", async () => {
  const profile = `'{"name":"Ada Lovelace","address":"12 St James Square, London","roles":["admin"]}'`;
  await open("edit:user", `HSET edit:user profile ${profile} "token " abc`, 'HEXPIRE edit:user 900 FIELDS 1 "token "');
  for (const [name, width] of Object.entries({ narrow: 375, wide: 1280 })) {
    await page.setViewportSize({ width, height: 860 });
    const lines = await row("profile")
      .getByRole("button", { name: "Remove" })
      .evaluate((button) => {
        const range = document.createRange();
        range.selectNodeContents(button);
        return range.getClientRects().length;
      });
    assert.equal(lines, 1, name);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), name);
    await screenshot(`value-${name}`);
  }
});

test("on a phone, a key that is tapped far down the list comes into view", async () => {
  await page.setViewportSize({ width: 375, height: 700 });
  cli(...Array.from({ length: 40 }, (_, n) => `SET phone:${n} value-${n}`));
  await search("phone:*");
  for (const n of [8, 9]) {
    await follow(`phone:${n}`);
    await shows(card("Value"), `value-${n}`);
    assert.ok((await card("Value").getByRole("heading").boundingBox()).y >= 0);
  }
  await page.setViewportSize({ width: 1280, height: 860 });
});

test("the tree groups keys by prefix", async () => {
  await page.getByLabel("Pattern").fill("shop:*");
  await page.getByLabel("View").selectOption("tree");
  await press("Search");
  await page.locator("summary", { hasText: `shop: ${VALUES.length + 1}` }).click();
  await page.locator("summary", { hasText: "user: 1" }).click();
  await follow("1");
  await shows(card("Value"), "London");
  await screenshot("keys");
});

async function type(line, reply) {
  await page.getByLabel("Command").fill(line);
  await press("Run");
  await shows(page.getByRole("log").locator("pre", { hasText: line }).locator("span"), reply);
}

test("the console runs commands as redis-cli would", async () => {
  await follow("Console");
  await type(`SET "two words" 'it\\'s ü'`, /^OK$/);
  await type('MGET "two\\x20words" missing', `1) "it's ü" 2) (nil)`);
  await type("INCRBY large 9223372036854775807", "(integer) 9223372036854775807");
  await type('GET "open', "Invalid quoting");
  await type("LPUSH large 1", "WRONGTYPE");
});

test("the console obeys the user's ACL", async () => {
  await press("Log out");
  await logIn("operator", "word");
  await type("DEL large", "NOPERM");
});

test("each page has its content, and fits a phone", async () => {
  await page.setViewportSize({ width: 375, height: 740 });
  for (const [name, text] of Object.entries({
    Console: "one command at a time",
    Clients: "client|list",
    "Slow log": "KEYS slow:*",
    Users: "+@read",
    Keys: "shop:tags",
    Indexes: "No indexes",
    "Top keys": "Largest keys",
    Nodes: "follower",
    Overview: "Garbage",
  })) {
    await follow(name);
    await shows(page.getByRole("main"), text);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), name);
    assert.doesNotMatch(await page.getByRole("main").innerText(), /[0-9a-f]{64}|argon2|NaN|undefined/, name);
  }
  await page.locator("canvas").first().waitFor();
  await screenshot("phone");
});

test("a token logs in until it is revoked", async () => {
  await press("Log out");
  const token = cli("FERRICSTORE.TOKEN CREATE default").trim();
  await logIn("", token);
  await shows(page, "Garbage");
  cli(`FERRICSTORE.TOKEN REVOKE ${token}`);
  await page.getByLabel("Password").waitFor();
});

// This comes late, because another node may lead afterwards.
test("every page says that the majority is lost, until it is back", async (context) => {
  const signal = (name) => {
    for (const pid of FOLLOWER_PIDS.split(" ")) process.kill(Number(pid), name);
  };
  const notices = page.getByRole("alert").filter({ hasText: /no majority|cannot serve/ });
  await page.setViewportSize({ width: 1280, height: 860 });
  await logIn("", FERRICSTORE_PASSWORD);
  await shows(page, "Garbage");
  assert.equal(await notices.count(), 0);

  context.after(() => signal("SIGCONT"));
  signal("SIGSTOP");
  // The node steps down, and a login then waits for a leader for four of this check's long election timeouts.
  await notices.getByText("The cluster has no majority: 1 of 3 voters").waitFor({ timeout: 180_000 });
  await shows(notices, "start the missing voters");
  await screenshot("no-majority");
  for (const name of await page.getByRole("navigation").getByRole("link").allInnerTexts()) {
    await follow(name);
    await page.locator("nav [aria-current]", { hasText: name }).waitFor();
    await shows(notices, "no majority");
  }
  await follow("Nodes");
  await shows(card("Nodes"), "has no majority");

  signal("SIGCONT");
  await notices.waitFor({ state: "detached" });
  await shows(card("Nodes"), "tolerates 1 more failure");
  assert.equal(await notices.count(), 0);
});

test("no script has failed, and nothing came from elsewhere", () => assert.deepEqual(wrong, []));

// Looks at the groups of a split cluster in Chromium. scripts/check dashboard starts two groups of
// one node, with half of the slots each.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { after, test } from "node:test";
import { chromium } from "playwright-core";

const { CHROMIUM, SERVER, TOOL, FIRST_URL, SECOND_PID, FERRICSTORE_PASSWORD, SCREENSHOTS } = process.env;

// The tag `b` has slot 3300, and `a` has 15495.
execFileSync(TOOL, ["cli", "-e", "MSET", "{b}1", "x", "{a}1", "x", "{a}2", "x", "{a}3", "x"]);

const browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--disable-quic"] });
const page = await browser.newPage({ viewport: { width: 1280, height: 860 } });
page.setDefaultTimeout(60_000);
after(() => browser.close());

const rows = page.getByRole("region", { name: "Groups", exact: true }).locator("tbody tr");
const cells = async (row) => (await rows.nth(row).getByRole("cell").allInnerTexts()).join("|");
const card = page.getByRole("region", { name: "Slots", exact: true });
const titles = (name) => card.getByRole("img", { name, exact: true }).locator("title").allTextContents();

test("each group shows its slots, keys, bytes, leader and members", async () => {
  await page.goto(FIRST_URL);
  await page.getByLabel("Password").fill(FERRICSTORE_PASSWORD);
  await page.getByLabel("Password").press("Enter");
  await page.getByRole("link", { name: "Nodes", exact: true }).click();
  await rows.nth(1).waitFor();
  assert.match(await cells(0), /^0 \(this node's\)\|0-8191\|1\|[\d.]+\s\w*B\|(\w+_1@[\d.]+)\|\1\|ready$/);
  assert.match(await cells(1), /^8192\|8192-16383\|3\|[\d.]+\s\w*B\|(\w+_2@[\d.]+)\|\1\|ready$/);
});

test("the slots show their owners, and on request their keys", async () => {
  assert.deepEqual(await titles("Owners"), ["Group 0: 0-8191", "Group 8192: 8192-16383"]);
  await card.getByRole("button", { name: "Measure the slots" }).click();
  await card.locator("tbody tr").first().waitFor();
  assert.deepEqual(await titles("Keys"), ["Slots 15488-15551: 3", "Slots 3264-3327: 1"]);
  await page.screenshot({ path: `${SCREENSHOTS}/dashboard-groups.png` });
});

test("a move is shown until it ends", async () => {
  // At this rate, the value takes a quarter of an hour.
  execFileSync(TOOL, ["cli", "-e", "-x", "SET", "{b}1"], { input: randomBytes(1 << 20) });
  const words = "cluster move --slots 2000-4000 --to 8192 --rate 0.001 --yes".split(" ");
  const hasEnded = once(spawn(SERVER, words, { stdio: "ignore" }), "exit");
  const moves = card.getByRole("img", { name: "Moves", exact: true });
  await moves.waitFor();
  assert.deepEqual(await titles("Moves"), ["Moving to group 8192: 2000-4000"]);
  await page.screenshot({ path: `${SCREENSHOTS}/dashboard-move.png` });
  execFileSync(SERVER, ["cluster", "move", "--abort"]);
  await hasEnded;
  await moves.waitFor({ state: "detached" });
});

test("a group that is down is marked, and shows no stale figures", async () => {
  process.kill(Number(SECOND_PID), "SIGKILL");
  await rows.nth(1).locator(".bad").waitFor();
  assert.match(await cells(1), /^8192\|8192-16383\|\|\|\|\w+_2@[\d.]+\|UNREACHABLE/);
  const region = (name) => page.getByRole("region", { name, exact: true });
  await region("Nodes of group 8192").getByText("UNREACHABLE").waitFor();
  await region("Nodes of group 8192").getByText("This group has no majority: 0 of 1").waitFor();
  assert.match(await region("Faults").innerText(), /Group 8192: no leader answers\nNext: start/);
});

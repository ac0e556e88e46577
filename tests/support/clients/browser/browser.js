// Drives headless Chromium for the tests of the web page: browser CHROMIUM
//
// Reads `[tab, command, arguments]` a line, and answers each with a line. Ends with its input.
// With PRIMACY_TEST_SCREENSHOTS=DIRECTORY, `inspect` saves what it has looked at.

import { createInterface } from "node:readline";
import axe from "axe-core";
import { chromium } from "playwright-core";

/** @typedef {{ page: import("playwright-core").Page, errors: string[] }} Tab */

const PATIENCE_MS = 60_000;
const DESK = { width: 1280, height: 800 };
const PHONE = { width: 390, height: 800 };

const browser = await chromium.launch({ executablePath: process.argv[2], args: ["--disable-gpu", "--disable-quic"] });
/** @type {Tab[]} */
const tabs = [];

/** @type {Record<string, (tab: Tab, ...args: string[]) => Promise<unknown>>} */
const commands = {
  async open(_, url, certPath, keyPath) {
    const clientCertificates = certPath ? [{ origin: new URL(url).origin, certPath, keyPath }] : [];
    const page = await browser.newPage({ viewport: DESK, ignoreHTTPSErrors: true, clientCertificates });
    /** @type {string[]} */
    const errors = [];
    page.setDefaultTimeout(PATIENCE_MS);
    page.on("pageerror", (error) => errors.push(String(error)));
    page.on("console", (message) => {
      // Chromium also logs the status of a page that explains a refusal.
      const isRefusal = /status of 4\d\d/.test(message.text()) && !/\.\w+$/.test(message.location().url);
      if (message.type() === "error" && !isRefusal) errors.push(`${message.text()} (${message.location().url})`);
    });
    await page.goto(url);
    return tabs.push({ page, errors }) - 1;
  },
  go: async ({ page }, link) => (await page.goto(new URL(link, page.url()).href))?.status(),
  async click({ page }, selector) {
    await page.locator(selector).first().click();
    await page.waitForLoadState();
  },
  fill: ({ page }, name, text) => page.locator(`input[name=${name}]`).fill(text),
  choose: ({ page }, name, value) => page.locator(`select[name=${name}]`).selectOption(value),
  press: ({ page }, key) => page.keyboard.press(key),
  see: ({ page }, selector, hasText) => page.locator(selector).filter({ hasText, visible: true }).first().waitFor(),
  evaluate: ({ page }, expression) => page.evaluate(expression),
  cookies: ({ page }) => page.context().cookies(),
  /** Returns the errors of the console, the serious findings of axe-core, and whether the page is too wide. */
  async inspect({ page, errors }, name) {
    await page.waitForLoadState();
    await page.evaluate(axe.source);
    const findings = [];
    for (const [colorScheme, viewport] of /** @type {const} */ ([["dark", PHONE], ["light", DESK]])) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize(viewport);
      findings.push(...(await page.evaluate(examine)).map((finding) => `${colorScheme}: ${finding}`));
      const directory = process.env.PRIMACY_TEST_SCREENSHOTS;
      if (directory) await page.screenshot({ path: `${directory}/${name}-${colorScheme}.png`, fullPage: true, caret: "initial" });
    }
    return [...errors.splice(0), ...findings];
  },
};

/** Runs in the page. axe-core needs a document that stands still, so each update meanwhile is the document itself. */
async function examine() {
  const [root, parse] = [document.documentElement, DOMParser.prototype.parseFromString];
  DOMParser.prototype.parseFromString = () => document;
  scrollTo(0, 0);
  const { violations } = await axe.run({ preload: false, resultTypes: ["violations"] });
  DOMParser.prototype.parseFromString = parse;
  const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
  const findings = serious.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`);
  return root.scrollWidth > root.clientWidth ? [...findings, "the page is wider than the window"] : findings;
}

for await (const line of createInterface({ input: process.stdin })) {
  const [id, command, args] = JSON.parse(line);
  const answer = await commands[command](tabs[id], ...args).then(
    (value) => ({ value }),
    async (error) => ({ error: `${error}\n${await tabs[id]?.page.innerText("body").catch(String)}` }),
  );
  console.log(JSON.stringify(answer));
}
await browser.close();

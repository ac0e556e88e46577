// Keeps the document equal to what the node renders, and says how old that is. Without it, links and forms still work.

/** The node sends something every second. */
const SILENCE_MAX_MS = 5000;
/** The node renews its data every five seconds at the latest. */
const AGE_MAX_MS = 15000;
const RECONNECT_AFTER_MS = 1000;

const main = document.getElementById("main");
const isLive = main?.dataset.live !== undefined;
let title = document.title;
// The wall clock goes on while the computer sleeps.
let dataAt = Date.now() - Number(main?.dataset.ageMs);
let heardAt = Date.now();
let visibleAt = Date.now();
let isLost = false;
let request = new AbortController();

/**
 * Changes only what differs. So focus, selection, typed text and open details stay.
 * @param {Node} old
 * @param {Node} next
 */
function patch(old, next) {
  if (old.isEqualNode(next)) return;
  if (!(old instanceof Element && next instanceof Element)) {
    old.nodeValue = next.nodeValue;
    return;
  }
  if (old.hasAttribute("data-script")) return;
  for (const name of old.getAttributeNames()) {
    if (name !== "open" && !next.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  const unused = [...old.childNodes];
  const children = [...next.childNodes].map((child) => {
    const at = unused.findIndex((candidate) => key(candidate) === key(child));
    if (at < 0) return child;
    const [kept] = unused.splice(at, 1);
    patch(kept, child);
    return kept;
  });
  for (const child of unused) child.remove();
  children.forEach((child, at) => {
    if (old.childNodes[at] !== child) old.insertBefore(child, old.childNodes[at] ?? null);
  });
}

/** @param {Node} node */
function key(node) {
  return node instanceof Element ? `${node.nodeName}#${node.id}` : node.nodeName;
}

/** @param {string} html */
function show(html) {
  const next = new DOMParser().parseFromString(html, "text/html");
  title = next.title;
  patch(document.body, next.body);
  dataAt = Date.now() - Number(main?.dataset.ageMs);
  isLost = false;
  showAge();
}

function showAge() {
  const [age, lost] = [document.getElementById("age"), document.getElementById("lost")];
  if (!age || !lost) return;
  const seconds = Math.max(0, Math.floor((Date.now() - dataAt) / 1000));
  const time = seconds < 120 ? `${seconds} s` : `${Math.floor(seconds / 60)} min`;
  const isOld = Date.now() - dataAt > AGE_MAX_MS;
  // A tab that was hidden gets a moment to catch up.
  const isStale = isLive && (isLost || (isOld && Date.now() - visibleAt > RECONNECT_AFTER_MS));
  const fresh = main?.dataset.leaderless === undefined ? ["Live", "good"] : ["This node only", "warn"];
  const [word, tone] = isStale ? ["Out of date", "bad"] : isLive && !isOld ? fresh : ["Not live", "plain"];
  age.textContent = `${word} · ${time} old`;
  age.className = `badge ${tone}`;
  lost.hidden = !isStale;
  document.title = document.hidden ? "Primacy" : isStale ? "Out of date · Primacy" : title;
}

/** Reads one stream to its end. Returns whether it had an update. */
async function readStream() {
  request = new AbortController();
  heardAt = Date.now();
  const response = await fetch(location.href, { headers: { accept: "text/event-stream" }, signal: request.signal });
  // The same address then has the form to log in.
  if (response.status === 401 || response.status === 403) location.reload();
  if (!response.ok || !response.body) return false;
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let [rest, hadUpdate] = ["", false];
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    heardAt = Date.now();
    const events = (rest + part.value).split("\n\n");
    rest = events.pop() ?? "";
    const newest = events.filter((event) => event.startsWith("data: ")).pop();
    if (newest) show(JSON.parse(newest.slice("data: ".length)));
    hadUpdate ||= newest !== undefined;
  }
  return hadUpdate;
}

/** A browser opens six connections to a node at most. So a hidden tab gives up its own. */
async function follow() {
  document.addEventListener("visibilitychange", () => {
    visibleAt = Date.now();
    if (document.hidden) request.abort();
    showAge();
  });
  setInterval(() => Date.now() - heardAt > SILENCE_MAX_MS && request.abort(), 500);
  for (;;) {
    if (document.hidden) {
      await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
    } else if (!(await readStream().catch(() => false)) && !document.hidden) {
      isLost = true;
      await new Promise((resolve) => setTimeout(resolve, RECONNECT_AFTER_MS));
    }
  }
}

/**
 * Repeats the dry run with the chosen options. Until it is shown, nothing can be confirmed.
 * @param {HTMLFormElement} options
 */
async function checkAgain(options) {
  document.querySelector("#confirmation button")?.setAttribute("disabled", "");
  const url = `act?${new URLSearchParams([...new FormData(options)].map(([name, value]) => [name, String(value)]))}`;
  request.abort();
  const { signal } = (request = new AbortController());
  const html = await fetch(url, { signal }).then((response) => (response.ok ? response.text() : "")).catch(() => "");
  if (signal.aborted) return;
  if (!html) return location.assign(url);
  history.replaceState(null, "", url);
  show(html);
}

function showReason() {
  const [input, flag] = [document.querySelector("[name=reason]"), document.getElementById("reason-flag")];
  if (!(input instanceof HTMLInputElement) || !flag) return;
  flag.textContent = input.value && `--reason='${input.value.replaceAll("'", "'\\''")}'`;
}

const options = document.forms.namedItem("options");
options?.addEventListener("change", () => checkAgain(options));
options?.addEventListener("submit", (event) => {
  event.preventDefault();
  checkAgain(options);
});
const confirmation = document.forms.namedItem("confirmation");
confirmation?.addEventListener("input", showReason);
confirmation?.addEventListener("submit", (event) => event.submitter?.setAttribute("disabled", ""));
showReason();
showAge();
setInterval(showAge, 500);
if (isLive) follow();

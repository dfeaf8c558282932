// Keeps a page up to date by fetching it again and changing only what differs, which preserves focus, selection and
// scroll positions. A page with `<main data-poll>` is polled. `data-events` names an event stream that triggers an
// immediate refresh. If `data-shows` changes, the page is about another log, and is loaded anew.

const POLL_MS = 2000;
const PAUSE_MS = 250;
const AGEING_MS = 20000;
const UNIT_SECONDS = { year: 31557600, month: 2629800, day: 86400, hour: 3600, minute: 60 };

const main = document.querySelector("main");
const TIME = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });
const CLOCK = new Intl.DateTimeFormat(undefined, { timeStyle: "medium" });
const RELATIVE = new Intl.RelativeTimeFormat("en");
let events = null;
let wake = () => {};
let hasNews = false;

function relative(date) {
  const seconds = (date - Date.now()) / 1000;
  const [unit, size] = Object.entries(UNIT_SECONDS).find(([, size]) => Math.abs(seconds) >= size) ?? [];
  return unit ? RELATIVE.format(Math.trunc(seconds / size), unit) : "just now";
}

/** Makes times relative. Their tooltips have the date in the viewer's zone. */
function localize(page) {
  for (const time of page.querySelectorAll("time[datetime]")) {
    const date = new Date(time.dateTime);
    const text = "exact" in time.dataset ? CLOCK.format(date) : relative(date);
    time.title = TIME.format(date);
    if (time.textContent !== text) time.textContent = text;
  }
}

/** Follows the link that has the pressed key as its shortcut. */
function followShortcut({ key, target, ctrlKey, metaKey, altKey }) {
  if (ctrlKey || metaKey || altKey || target.closest("input, select, textarea")) return;
  main.querySelector(`a[aria-keyshortcuts="${CSS.escape(key)}"]`)?.click();
}

/** Makes a node equal to another one. */
function morph(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName !== fresh.nodeName || old.nodeType !== Node.ELEMENT_NODE) {
    old.replaceWith(fresh);
    return;
  }
  copyAttributes(old, fresh);
  const [have, want] = [[...old.childNodes], [...fresh.childNodes]];
  for (const [at, child] of want.entries()) {
    if (at < have.length) morph(have[at], child);
    else old.append(child);
  }
  for (const child of have.slice(want.length)) child.remove();
}

function copyAttributes(old, fresh) {
  for (const name of old.getAttributeNames()) {
    // Keep the `open` attribute, so that sections which the user has unfolded stay open.
    if (!fresh.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) if (name !== "open") old.setAttribute(name, value);
}

async function refresh() {
  const query = location.search;
  const answer = await fetch(location.href);
  // The session has expired or the run was deleted. Reload to show the page that says so.
  if (answer.redirected || answer.status === 404) return location.reload();
  if (!answer.ok) throw new Error(answer.statusText);
  const fresh = new DOMParser().parseFromString(await answer.text(), "text/html");
  if (query !== location.search) return;
  if (fresh.querySelector("main").dataset.shows !== main.dataset.shows) return location.reload();
  localize(fresh);
  document.title = fresh.title;
  copyAttributes(main, fresh.querySelector("main"));
  for (const region of main.querySelectorAll("[data-live]")) {
    morph(region, fresh.getElementById(region.id) ?? region);
  }
}

/** A browser allows only six connections per host, so a hidden tab closes its event stream. */
function listen() {
  events?.close();
  if (document.hidden || !main.dataset.events) return;
  events = new EventSource(main.dataset.events);
  events.onmessage = ({ data }) => {
    if (JSON.parse(data).type === "end") events.close();
    hasNews = true;
    wake();
  };
}

function news() {
  return new Promise((resolve) => {
    wake = resolve;
  });
}

function sleep(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

async function keepLive() {
  while ("poll" in main.dataset) {
    if (!hasNews) await Promise.race([sleep(POLL_MS), news()]);
    hasNews = false;
    if (document.hidden) continue;
    const began = performance.now();
    document.getElementById("offline").hidden = await refresh().then(
      () => true,
      () => false,
    );
    // A large run is slow to render. Pause so that one viewer uses at most a fifth of the server's time.
    await sleep(Math.max(PAUSE_MS, 4 * (performance.now() - began)));
  }
  events?.close();
}

localize(document);
setInterval(() => localize(document), AGEING_MS);
addEventListener("keydown", followShortcut);
listen();
document.addEventListener("visibilitychange", listen);
keepLive();

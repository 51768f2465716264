// Keeps a page up to date: fetches it every two seconds, replaces the parts that changed, and raises an alert while it cannot.
// A page that is paused or never updates only pings its node. Without this script a page still works, but does not update.

const interval = 2000;
const patience = 10_000; // by how much an answer may be slower than the previous one
const longestPatience = 25_000;
const timeout = 120_000; // long, because the slow page of a large mesh must still arrive

const main = document.getElementById("main");
const status = document.getElementById("live");
const pause = document.getElementById("live-pause");
const banner = document.getElementById("not-live");
const base = banner.dataset.base;
const updates = "live" in main.dataset;
const noAnswer = `${banner.dataset.node} does not answer`;

let paused = false;
let problem = ""; // why the page is not live
let shownAt = performance.timeOrigin; // when the page that is shown was requested
let lastWait = 0;

// Returns what a DOM node stands for, whatever its position and its figures.
function keyOf(node) {
  const firstLink = (parent) => parent?.querySelector("a")?.getAttribute("href");
  const name = () => {
    switch (node.nodeName) {
      case "A": return node.getAttribute("href") + node.getAttribute("aria-label");
      case "TR": return firstLink(node.querySelector("th[scope=row]")) ?? node.querySelector("th[scope=row]")?.textContent;
      case "LI": return firstLink(node);
      case "SECTION": return node.getAttribute("aria-labelledby") ?? node.getAttribute("aria-label");
      case "DIV": return node.className;
    }
  };
  return `${node.nodeName} ${node.dataset?.key ?? name()}`;
}

// Patches the DOM node old to match now, which has the same key. Open <details> stay open.
function patch(old, now) {
  if (old.isEqualNode(now)) return;
  if (old.nodeType !== Node.ELEMENT_NODE) { old.nodeValue = now.nodeValue; return; }
  if (old.matches("form") && old.contains(document.activeElement)) return; // the user is filling it in
  if (old.matches(".errors details[open]")) return; // the user is reading it
  for (const { name } of [...old.attributes]) if (name !== "open" && !now.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of now.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  if (old.matches(".errors tbody:has(details[open])")) { patchInPlace(old, now); return; }
  const unused = Map.groupBy(old.childNodes, keyOf);
  const children = [...now.childNodes].map((child) => {
    const kept = unused.get(keyOf(child))?.shift();
    if (kept) patch(kept, child);
    return kept ?? child;
  });
  for (const child of [...unused.values()].flat()) child.remove();
  arrange(old, children);
}

// Updates the rows of a table and adds new ones at its end, so that an opened row neither moves nor vanishes.
function patchInPlace(old, now) {
  const rows = new Map([...old.rows].map((row) => [keyOf(row), row]));
  for (const row of [...now.rows]) {
    const kept = rows.get(keyOf(row));
    rows.delete(keyOf(row));
    if (kept) patch(kept, row);
    else old.append(row);
  }
  for (const row of rows.values()) if (!row.querySelector("details[open]")) row.remove();
}

// Puts children in order. An element that moves loses its focus and its scroll position, so text and the others move around it.
function arrange(parent, children) {
  let previous = null;
  for (const child of children) {
    let next = previous ? previous.nextSibling : parent.firstChild;
    if (child.nodeType === Node.ELEMENT_NODE && next?.nodeType === Node.TEXT_NODE) next = next.nextElementSibling;
    if (child !== next && !child.contains(document.activeElement)) {
      if (previous) previous.after(child);
      else parent.prepend(child);
    }
    previous = child;
  }
}

// Shows a new version of main. The focus follows a link that gets another parent, as when an alert changes its kind.
function show(page) {
  const link = document.activeElement.closest("li a");
  const section = link?.closest("section, main");
  patch(main, page);
  if (link && !link.isConnected) [...section.querySelectorAll("li a")].find((a) => keyOf(a) === keyOf(link))?.focus({ preventScroll: true });
}

const get = (address) => fetch(address, { headers: { Accept: "text/html" }, cache: "no-store", signal: AbortSignal.timeout(timeout) });

// update and ping return why the page is not live, or "". They throw if there is no answer.
async function update() {
  const requestedAt = Date.now();
  const answer = await get(location.href);
  const page = new DOMParser().parseFromString(await answer.text(), "text/html");
  if (new URL(answer.url).pathname === `${base}/login`) return "you were logged out";
  if (!page.getElementById("not-live")) return noAnswer; // a proxy answers in its place
  if (answer.redirected || answer.status === 404) return "what this page shows no longer exists";
  if (!answer.ok) return `${banner.dataset.node} answers with an error, which a reload shows`;
  if (paused) return "";
  if (!getSelection().isCollapsed) return requestedAt - shownAt > patience ? "updates wait while text is selected" : "";
  show(page.getElementById("main"));
  shownAt = requestedAt;
  return "";
}

async function ping() {
  const answer = await get(`${base}/ping`);
  await answer.text();
  return answer.status < 500 ? "" : noAnswer; // a proxy may keep this path to itself
}

async function refresh() {
  if (!document.hidden) {
    const began = performance.now();
    const overdue = setTimeout(() => report(noAnswer), Math.min(lastWait + patience, longestPatience));
    report(await (updates && !paused ? update() : ping()).catch(() => noAnswer));
    clearTimeout(overdue);
    lastWait = performance.now() - began;
  }
  setTimeout(refresh, interval);
}

function formatAge(ms) {
  const seconds = Math.max(Math.round(ms / 1000), 0);
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7200 ? `${Math.floor(seconds / 60)} min` : `${Math.floor(seconds / 3600)} h`;
}

// A screen reader would repeat a text that is set again.
function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

function report(why) {
  problem = why;
  banner.hidden = !why;
  setText(banner.querySelector("strong"), why && `Not live: ${why}.`);
  setText(banner.querySelector("span"), why && `${updates ? "These figures are" : "This page is"} ${formatAge(Date.now() - shownAt)} old.`);
  if (updates) setText(status, paused ? "Paused" : why ? "Not live" : "Live");
}

addEventListener("keydown", (e) => { // "/" focuses the search field
  if (e.key !== "/" || e.ctrlKey || e.metaKey || document.activeElement.matches("input, textarea, select")) return;
  e.preventDefault();
  document.querySelector(".top input[type=search]")?.focus();
});
banner.setAttribute("role", "alert");
pause.hidden = !updates;
pause.addEventListener("click", () => {
  paused = !paused;
  pause.textContent = paused ? "Resume updates" : "Pause updates";
  report(problem);
});
setInterval(() => problem && report(problem), 1000); // the age grows while a request hangs
setTimeout(refresh, interval);

// Keeps a page up to date: fetches it every two seconds and replaces the parts that changed. Without this script a page still works,
// but does not update.

const main = document.querySelector("main[data-live]");
const status = document.getElementById("live");
const pause = document.getElementById("live-pause");
let paused = false;

const setStatus = (text) => { if (status.textContent !== text) status.textContent = text; };

// Patches the DOM node old to match now. Unchanged elements stay in place and keep their focus; open <details> stay open.
function update(old, now) {
  if (old.isEqualNode(now)) return;
  if (old.nodeType !== Node.ELEMENT_NODE || old.nodeName !== now.nodeName) { old.replaceWith(now); return; }
  if (old.matches("form") && old.contains(document.activeElement)) return; // the user is filling it in
  for (const { name } of [...old.attributes]) if (name !== "open" && !now.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of now.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  const before = [...old.childNodes], after = [...now.childNodes];
  before.slice(after.length).forEach((n) => n.remove());
  after.forEach((n, i) => before[i] ? update(before[i], n) : old.append(n));
}

async function refresh() {
  if (!paused && !document.hidden) {
    const answer = await fetch(location.href, { headers: { Accept: "text/html" } }).catch(() => null);
    const page = answer?.ok && !answer.redirected && new DOMParser().parseFromString(await answer.text(), "text/html").getElementById("main");
    if (paused) setStatus("Paused");
    else if (!page) setStatus("Not live: the node does not answer, or you were logged out");
    else {
      if (getSelection().isCollapsed) update(main, page); // keep a selection that the user may want to copy
      setStatus("Live");
    }
  }
  setTimeout(refresh, 2000);
}

addEventListener("keydown", (e) => { // "/" focuses the search field
  if (e.key !== "/" || e.ctrlKey || e.metaKey || document.activeElement.matches("input, textarea, select")) return;
  e.preventDefault();
  document.querySelector(".top input[type=search]")?.focus();
});
if (main) {
  pause.hidden = false;
  pause.addEventListener("click", () => {
    paused = !paused;
    pause.textContent = paused ? "Resume updates" : "Pause updates";
    setStatus(paused ? "Paused" : "Live");
  });
  setTimeout(refresh, 2000);
}

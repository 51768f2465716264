// The buttons of the page of messages. Without this script those that copy stay hidden, and a body can still be downloaded.

// navigator.clipboard exists only with HTTPS and on localhost, and these pages often have neither.
function copy(text) {
  const write = (e) => { e.clipboardData.setData("text/plain", text); e.preventDefault(); };
  document.addEventListener("copy", write);
  const copied = document.execCommand("copy");
  document.removeEventListener("copy", write);
  return copied;
}

for (const button of document.querySelectorAll("button[data-copy]")) {
  button.hidden = false;
  button.setAttribute("aria-live", "polite");
  button.addEventListener("click", () => {
    button.textContent = copy(JSON.parse(button.dataset.copy)) ? "Copied" : "Not copied: download it";
    setTimeout(() => { button.textContent = "Copy"; }, 2000);
  });
}

// An action without a selection would be one on all messages.
function enableActions() {
  for (const button of document.querySelectorAll(".chosen button")) button.disabled = !document.querySelector(".message input:checked");
}
addEventListener("change", enableActions);
addEventListener("pageshow", enableActions); // the browser restores a selection
enableActions();

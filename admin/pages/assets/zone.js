// Tells the node the browser's time zone. It runs before the page is drawn, and loads it again if the zone is news to the node.
{
  const page = document.currentScript.dataset;
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const cookie = `nsqmesh-browser-zone=${zone}`;
  const stored = () => document.cookie.split("; ").includes(cookie);
  if (!stored()) {
    // biome-ignore lint/suspicious/noDocumentCookie: The Cookie Store API is missing on pages without TLS.
    document.cookie = `${cookie}; path=${page.base}/; max-age=31536000; samesite=lax`;
    if (stored() && zone !== page.zone && page.reloadable === "true") location.reload(); // without cookies it would never end
  }
}

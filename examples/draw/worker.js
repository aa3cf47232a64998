let draw = { value: "", mark: 2 ** 52 }, readAt = 0;
export default {
  /** @param {Request} request @param {{DRAW_URL: string, DRAW_KEY: string}} env */
  async fetch(request, env) {
    const buyer = /(?:^|; *)buyer=([\w.-]{1,128})(?:;|$)/.exec(request.headers.get("Cookie") ?? "");
    if (!buyer) return new Response("Please sign in first.", { status: 403 });
    if (Date.now() - readAt > 1000) {
      readAt = Date.now();
      draw = await fetch(env.DRAW_URL, { signal: AbortSignal.timeout(900) })
        .then((response) => (response.ok ? response.json() : draw)).catch(() => draw);
    }
    const secret = Uint8Array.from(env.DRAW_KEY.match(/\w\w/g) ?? [], (hex) => parseInt(hex, 16));
    const hmac = { name: "HMAC", hash: "SHA-256" }, text = `${draw.value}\0${buyer[1]}`;
    const key = await crypto.subtle.importKey("raw", secret, hmac, false, ["sign"]);
    const mac = await crypto.subtle.sign(hmac, key, new TextEncoder().encode(text));
    if (new DataView(mac).getBigUint64(0) >> 12n < draw.mark) return fetch(request);
    const headers = { "Retry-After": "5", Refresh: "5", "Cache-Control": "no-store" };
    return new Response("It is not your turn yet. This page reloads.", { status: 429, headers });
  },
};

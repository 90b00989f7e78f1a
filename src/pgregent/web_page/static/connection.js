// Receives an agent's events, and switches to another agent if this one is down.

const STREAM_TIMEOUT_MS = 2500;
const RETRY_MS = 400;
const WARN_AFTER_MS = 600;
const SWITCH_AFTER_MS = 1500;
const PROBE_TIMEOUT_MS = 1000;

const pause = (ms) => new Promise((done) => setTimeout(done, ms));

// Calls onEvent(event, data) for every event. While none arrive, calls onLost(receivedAt, why),
// where `why` is the agent's reason if it rejects the stream. others() returns the other agents'
// page URLs.
export async function follow({ onEvent, onLost, others }) {
  let receivedAt = Date.now();
  const receive = (event, data) => {
    receivedAt = Date.now();
    try {
      onEvent(event, data);
    } catch (error) {
      reportError(error);
    }
  };
  for (;;) {
    await waitUntilVisible();
    const why = await listen(receive);
    if (document.hidden) continue;
    const silent = Date.now() - receivedAt;
    if (why || silent >= WARN_AFTER_MS) onLost(receivedAt, why);
    if (!why && silent >= SWITCH_AFTER_MS) await switchAgent(others());
    await pause(RETRY_MS);
  }
}

// A hidden page puts no load on its agent.
async function waitUntilVisible() {
  while (document.hidden) {
    await new Promise((done) => document.addEventListener("visibilitychange", done, { once: true }));
  }
}

// Returns when the stream ends: the agent's reason if it rejects the request, otherwise "".
async function listen(onEvent) {
  const stop = new AbortController();
  let timer = setTimeout(() => stop.abort(), STREAM_TIMEOUT_MS);
  const hide = () => document.hidden && stop.abort();
  document.addEventListener("visibilitychange", hide);
  try {
    const answer = await fetch("/ui/stream", { signal: stop.signal, cache: "no-store" });
    if (!answer.ok) return (await answer.json()).error;
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    let text = "";
    for (;;) {
      const { value, done } = await reader.read();
      if (done) return "";
      clearTimeout(timer);
      timer = setTimeout(() => stop.abort(), STREAM_TIMEOUT_MS);
      const events = (text + value).split("\n\n");
      text = events.pop();
      for (const event of events) {
        const [, name, data] = event.match(/^event: (.*)\ndata: (.*)$/);
        onEvent(name, JSON.parse(data));
      }
    }
  } catch {
    return "";
  } finally {
    clearTimeout(timer);
    document.removeEventListener("visibilitychange", hide);
  }
}

// Loads the page of the first other agent that responds. The response is cross-origin, so this page
// can only tell that there is one.
async function switchAgent(addresses) {
  const probes = addresses.map(async (address) => {
    await fetch(address, { mode: "no-cors", signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
    return address;
  });
  const address = await Promise.any(probes).catch(() => null);
  if (address) {
    location.replace(address);
    await pause(STREAM_TIMEOUT_MS);
  }
}

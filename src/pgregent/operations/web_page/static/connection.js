// Receives an agent's events, and switches to another agent if this one is down.

const STREAM_TIMEOUT_MS = 2500;
const RETRY_MS = 400;
const WARN_AFTER_MS = 600;
const SWITCH_AFTER_MS = 1500;
const AWAKE_EVERY_MS = 100;
const PROBE_TIMEOUT_MS = 1000;

const pause = (ms) => new Promise((done) => setTimeout(done, ms));

// Calls onEvent(event, data) for every event. While none arrive, calls onLost(receivedAt, why),
// where `why` is the agent's reason if it rejects the stream. Calls onPaused(receivedAt) as soon as
// the page is hidden, or notices that its computer has slept. others() returns the URLs of the
// pages to which this one may move.
export async function follow({ onEvent, onPaused, onLost, others }) {
  let receivedAt = Date.now();
  let listensSince = receivedAt;
  let stream = new AbortController();
  let isPaused = false;
  const suspend = () => {
    isPaused = true;
    stream.abort();
    onPaused(receivedAt);
  };
  document.addEventListener("visibilitychange", () => document.hidden && suspend());
  const noticeSleep = watchForSleep(suspend);
  const receive = (event, data) => {
    // Events that have waited in a buffer during the sleep are old.
    noticeSleep();
    if (isPaused) return;
    receivedAt = Date.now();
    try {
      onEvent(event, data);
    } catch (error) {
      reportError(error);
    }
  };
  for (;;) {
    await waitUntilVisible();
    if (isPaused) listensSince = Date.now();
    isPaused = false;
    stream = new AbortController();
    const why = await listen(receive, stream);
    if (isPaused) continue;
    const silent = Date.now() - Math.max(receivedAt, listensSince);
    if (why || silent >= WARN_AFTER_MS) onLost(receivedAt, why);
    if (!why && silent >= SWITCH_AFTER_MS) await switchAgent(others);
    await pause(RETRY_MS);
  }
}

// Timers stand still while a computer sleeps, but the clock does not. Returns a function that checks now.
function watchForSleep(onSleep) {
  let awakeAt = Date.now();
  const check = () => {
    const hasSlept = Date.now() - awakeAt > STREAM_TIMEOUT_MS;
    awakeAt = Date.now();
    if (hasSlept) onSleep();
  };
  setInterval(check, AWAKE_EVERY_MS);
  return check;
}

// A hidden page puts no load on its agent.
export async function waitUntilVisible() {
  while (document.hidden) {
    await new Promise((done) => document.addEventListener("visibilitychange", done, { once: true }));
  }
}

// Returns when the stream ends: the agent's reason if it rejects the request, otherwise "".
async function listen(onEvent, stop) {
  let timer = setTimeout(() => stop.abort(), STREAM_TIMEOUT_MS);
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
  }
}

// Loads the page of the first other agent that responds. The response is cross-origin, so this page
// can only tell that there is one.
async function switchAgent(others) {
  const probes = others().map(async (address) => {
    await fetch(address, { mode: "no-cors", signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
    return address;
  });
  const address = await Promise.any(probes).catch(() => null);
  if (others().includes(address)) {
    location.replace(address);
    await pause(STREAM_TIMEOUT_MS);
  }
}

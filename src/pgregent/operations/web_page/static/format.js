// Formats numbers, times and sentences.

const UNITS = ["B", "kB", "MB", "GB", "TB"];

// A megabyte is 1024 kB, as in PostgreSQL and in the agent's messages, which also round down.
export function bytes(count) {
  let unit = 0;
  while (count >= 1024 && unit < UNITS.length - 1) {
    count /= 1024;
    unit += 1;
  }
  const hasDecimal = unit > 2 || (unit > 0 && count < 9.95);
  return `${hasDecimal ? count.toFixed(1) : Math.floor(count)} ${UNITS[unit]}`;
}

export function took(ms) {
  if (ms < 1000) return `${Math.round(ms)} ms`;
  if (ms < 120000) return `${(ms / 1000).toFixed(ms < 10000 ? 2 : 1)} s`;
  return ms < 7200000 ? `${Math.round(ms / 60000)} min` : `${Math.round(ms / 3600000)} h`;
}

const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
const DATE = new Intl.DateTimeFormat(undefined, { dateStyle: "medium" });

export const clock = (at) => TIME.format(at * 1000);

// The time, preceded by the date unless that is today.
export function moment(at) {
  const date = DATE.format(at * 1000);
  return date === DATE.format(Date.now()) ? clock(at) : `${date}, ${clock(at)}`;
}

export function joinNames(names, word) {
  return names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} ${word} ${names.at(-1)}`;
}

// Gives an agent's message a capital letter. A member's name keeps its case.
export function capitalized(text, names) {
  const word = text.match(/^[^\s:,;']+/)?.[0];
  return names.includes(word) ? text : text[0].toUpperCase() + text.slice(1);
}

export const sentence = (text, names) => (text ? capitalized(text, names) + (/[.!?]$/.test(text) ? "" : ".") : "");

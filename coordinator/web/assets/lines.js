// The lines of one log. The browser keeps only the lines that were viewed recently.

const PAGE = 200;
const KEPT_MAX = 20000;
/** Above this many lines per second, the stream is closed briefly. Nobody reads that fast, and the tab would hang. */
const FLOOD = 2000;
const AGAIN_MS = 1000;

function textOf({ text, base64 }) {
  return text ?? new TextDecoder().decode(Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0)));
}

export class Lines {
  total = 0;
  closed = false;
  /** The lines that have not ended, by stream. */
  partial = new Map();
  /** Messages that say which parts of the log are missing, and why. */
  notes = new Set();
  #known = new Map();
  #asked = new Set();
  #events = null;

  /** `changed` is called whenever there is something new to show. */
  constructor({ api, stream, attempt }, changed) {
    Object.assign(this, { api, stream, attempt, changed });
    document.addEventListener("visibilitychange", () => this.follow());
  }

  /** Sends a request to one of the log's API routes. */
  async ask(route, query, signal) {
    const url = `${this.api}/${route}?${new URLSearchParams({ attempt: this.attempt, ...query })}`;
    const answer = await fetch(url, { signal });
    if (!answer.ok) throw new Error(answer.statusText);
    return answer.json();
  }

  /** A line, or nothing while it is being fetched. */
  get(n) {
    const line = this.#known.get(n);
    const page = Math.floor((n - 1) / PAGE);
    if (!line && !this.#asked.has(page)) {
      this.#asked.add(page);
      const again = () => {
        this.#asked.delete(page);
        this.changed();
      };
      let from = n;
      while (from > page * PAGE + 1 && !this.#known.has(from - 1)) from -= 1;
      this.load(from).then(again, () => setTimeout(again, AGAIN_MS));
    }
    return line;
  }

  async load(from) {
    const { events, total, closed } = await this.ask("lines", { from, limit: PAGE });
    this.total = Math.max(this.total, total);
    this.closed ||= closed;
    for (const event of events) this.#take(event);
    // The line exists in the log, but the server cannot read it.
    if (from <= total && !this.#known.has(from)) this.#known.set(from, { text: "…" });
  }

  /** The texts of these lines, if the browser has them all. */
  known(first, last) {
    const texts = [];
    for (let n = first; n <= last && this.#known.has(n); n++) texts.push(this.#known.get(n).text);
    return texts.length > last - first ? texts : null;
  }

  /** Fetches the texts of these lines from the server, without caching them. */
  async texts(first, last) {
    let texts = [];
    while (first + texts.length <= last) {
      const from = first + texts.length;
      const { events } = await this.ask("lines", { from, limit: last - from + 1 });
      const lines = events.filter((event) => event.type === "line");
      if (lines.length === 0) throw new Error("the log cannot be read");
      texts = texts.concat(lines.map(textOf));
    }
    return texts;
  }

  /** Streams new lines while the log is unfinished and the browser tab is visible. */
  follow() {
    this.#events?.close();
    if (this.closed || document.hidden) return;
    const events = new EventSource(`${this.stream}&follow=true&partial=true&tail=1`);
    const again = () => {
      events.close();
      setTimeout(() => this.#events === events && this.follow(), AGAIN_MS);
    };
    let [second, count] = [0, 0];
    events.onerror = again;
    events.onmessage = ({ data, timeStamp }) => {
      const now = Math.floor(timeStamp / 1000);
      [second, count] = [now, now === second ? count + 1 : 1];
      this.#take(JSON.parse(data));
      if (this.closed || count > FLOOD) again();
      this.changed();
    };
    this.#events = events;
  }

  #take(event) {
    if (event.type === "line") {
      if (event.n > this.total) this.partial.delete(event.stream);
      this.total = Math.max(this.total, event.n);
      if (!this.#known.has(event.n)) this.#known.set(event.n, { ...event, text: textOf(event) });
      if (this.#known.size > KEPT_MAX) this.#known = new Map([...this.#known].slice(KEPT_MAX / 2));
    } else if (event.type === "partial") {
      this.partial.set(event.stream, { ...event, text: textOf(event) });
    } else if (event.type === "gap") {
      this.notes.add(event.text);
    } else {
      this.closed = true;
      this.partial.clear();
    }
  }
}

// Scrolls through any number of rows, of which only those in sight exist.

const HEIGHT = 20;
/** Rows that are drawn above and below, so that fast scrolling shows no holes. */
const MARGIN = 30;
/** Browsers draw nothing much higher. Beyond it, a pixel of the scroll bar stands for several. */
const PIXELS_MAX = 8000000;

export class Rows {
  #count = 0;
  /** Pixels above what is in sight, as if all rows existed. */
  #top = 0;
  /** The scroll position that belongs to that. */
  #scrolled = 0;
  #drawn = new Map();

  /** `moved` is called when the user has scrolled. */
  constructor(viewport, moved) {
    Object.assign(this, { viewport, spacer: viewport.firstElementChild, list: viewport.querySelector(".rows") });
    viewport.addEventListener("scroll", () => {
      if (Math.abs(viewport.scrollTop - this.#scrolled) < 1) return;
      this.#scrolled = viewport.scrollTop;
      this.#top = Math.min(this.#scrolled * this.#scale(), this.#topMax());
      moved();
    });
    // With a scale, the browser's own steps would skip rows.
    const move = (event, pixels) => {
      if (this.#scale() === 1 || !pixels || event.ctrlKey) return;
      event.preventDefault();
      this.#setTop(this.#top + pixels);
      moved();
    };
    const ofWheel = ({ deltaX, deltaY, deltaMode }) =>
      Math.abs(deltaY) > Math.abs(deltaX) && deltaY * [1, HEIGHT, viewport.clientHeight][deltaMode];
    viewport.addEventListener("wheel", (event) => move(event, ofWheel(event)), { passive: false });
    viewport.addEventListener("keydown", (event) => {
      const page = viewport.clientHeight - HEIGHT;
      const steps = { ArrowDown: HEIGHT, ArrowUp: -HEIGHT, PageDown: page, PageUp: -page };
      // The browser would animate these two, and stop on the way when a resize sets the position.
      move(event, { ...steps, End: Infinity, Home: -Infinity }[event.key]);
    });
  }

  get isAtEnd() {
    return this.#top >= this.#topMax() - HEIGHT / 2;
  }

  /** The first row in sight. */
  get first() {
    return Math.floor(this.#top / HEIGHT);
  }

  resize(count) {
    if (count === this.#count) return;
    this.#count = count;
    this.spacer.style.height = `${Math.min(count * HEIGHT, PIXELS_MAX)}px`;
    this.#setTop(this.#top);
  }

  /** Brings a row into sight, below this part of the viewport. */
  show(row, part) {
    this.#setTop((row - Math.floor((part * this.viewport.clientHeight) / HEIGHT)) * HEIGHT);
  }

  /** `describe(row)` returns `[key, make]`. A row is only made again if its key has changed. */
  draw(describe) {
    const from = Math.max(0, this.first - MARGIN);
    const to = Math.min(this.#count, this.first + Math.ceil(this.viewport.clientHeight / HEIGHT) + MARGIN);
    const drawn = new Map();
    for (let row = from; row < to; row++) {
      const [key, make] = describe(row);
      drawn.set(key, this.#drawn.get(key) ?? make());
    }
    for (const [key, node] of this.#drawn) if (!drawn.has(key)) node.remove();
    let next = this.list.firstChild;
    for (const node of drawn.values()) {
      if (node === next) next = node.nextSibling;
      else this.list.insertBefore(node, next);
    }
    this.#drawn = drawn;
    const top = this.#scrolled - this.#top + from * HEIGHT;
    this.list.style.top = `${top}px`;
    // Rows below the spacer's end would make the scroll bar longer.
    this.list.style.maxHeight = `${this.spacer.offsetHeight - top}px`;
  }

  #topMax() {
    return Math.max(0, this.#count * HEIGHT - this.viewport.clientHeight);
  }

  #scale() {
    return this.#count * HEIGHT > PIXELS_MAX ? this.#topMax() / (PIXELS_MAX - this.viewport.clientHeight) : 1;
  }

  #setTop(top) {
    this.#top = Math.max(0, Math.min(top, this.#topMax()));
    this.viewport.scrollTop = this.#top / this.#scale();
    this.#scrolled = this.viewport.scrollTop;
  }
}

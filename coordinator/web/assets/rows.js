// Virtual scrolling: only the visible rows exist in the DOM. A row is assumed to be one line high until it is drawn.

const HEIGHT = 20;
/** How many extra rows are drawn above and below the viewport, so that fast scrolling shows no holes. */
const MARGIN = 30;
/** Browsers cannot draw a much taller element. For taller content, each scrolled pixel stands for several. */
const PIXELS_MAX = 8000000;
/** How many heights of multi-line rows are remembered. The limit matters because every lookup scans them. */
const MEASURED_MAX = 2000;

export class Rows {
  #count = 0;
  /** The viewport starts `below` pixels below the top of `row`, and stays there when other rows grow. */
  #anchor = { row: 0, below: 0 };
  /** The scroll position that corresponds to `#anchor`. */
  #scrolled = 0;
  /** For each row, how many pixels taller than one line it is. */
  #extra = new Map();
  /** The rows that are in the DOM, as a map from key to `{row, node}`. */
  #drawn = new Map();

  /** `moved` is called when the user has scrolled. */
  constructor(viewport, moved) {
    Object.assign(this, { viewport, spacer: viewport.firstElementChild, list: viewport.querySelector(".rows") });
    viewport.addEventListener("scroll", () => {
      if (Math.abs(viewport.scrollTop - this.#scrolled) < 1) return;
      this.#scrolled = viewport.scrollTop;
      this.#anchorAt(this.#scrolled * this.#scale());
      moved();
    });
    // When one pixel of the scroll bar stands for several, the browser's own scroll steps would skip rows.
    const move = (event, pixels) => {
      if ((this.#scale() === 1 && Number.isFinite(pixels)) || !pixels || event.ctrlKey) return;
      event.preventDefault();
      this.#anchorAt(this.#top() + pixels);
      this.#scroll();
      moved();
    };
    const ofWheel = ({ deltaX, deltaY, deltaMode }) =>
      Math.abs(deltaY) > Math.abs(deltaX) && deltaY * [1, HEIGHT, viewport.clientHeight][deltaMode];
    viewport.addEventListener("wheel", (event) => move(event, ofWheel(event)), { passive: false });
    viewport.addEventListener("keydown", (event) => {
      const page = viewport.clientHeight - HEIGHT;
      const steps = { ArrowDown: HEIGHT, ArrowUp: -HEIGHT, PageDown: page, PageUp: -page };
      // The browser would animate Home and End, and stop halfway if a resize sets the scroll position.
      move(event, { ...steps, End: Infinity, Home: -Infinity }[event.key]);
    });
  }

  get isAtEnd() {
    return this.#top() >= this.#topMax() - HEIGHT / 2;
  }

  /** The first row in sight. */
  get first() {
    return this.#rowAt(this.#top());
  }

  resize(count) {
    if (count === this.#count) return;
    this.#count = count;
    this.#scroll();
  }

  /** Scrolls to a row. `part` is the fraction of the viewport's height that remains above it. */
  show(row, part) {
    const above = row < this.#count ? Math.floor((part * this.viewport.clientHeight) / HEIGHT) * HEIGHT : null;
    this.#anchor = { row: Math.min(row, this.#count), below: -(above ?? this.viewport.clientHeight) };
    this.#scroll();
  }

  /** `describe(row)` returns `[key, make]`. A row is only made again if its key has changed. */
  draw(describe) {
    // Draw again if rows turn out taller or shorter than assumed, because other rows may then become visible.
    for (let round = 0; round < 3 && this.#drawOnce(describe); round++);
  }

  #drawOnce(describe) {
    const from = Math.max(0, this.first - MARGIN);
    const to = Math.min(this.#count, this.first + Math.ceil(this.viewport.clientHeight / HEIGHT) + MARGIN);
    const drawn = new Map();
    for (let row = from; row < to; row++) {
      const [key, make] = describe(row);
      drawn.set(key, { row, node: this.#drawn.get(key)?.node ?? make() });
    }
    const inSight = [...drawn.values()];
    // Keep the rows in which the selection begins and ends, because removing them would destroy the selection.
    const ends = [getSelection().anchorNode, getSelection().focusNode];
    for (const [key, old] of this.#drawn) {
      const isKept = !drawn.has(key) && (old.row < from || old.row >= to) && ends.some((end) => old.node.contains(end));
      old.node.classList.toggle("kept", isKept);
      if (isKept) drawn.set(key, old);
      else if (!drawn.has(key)) old.node.remove();
    }
    let next = this.list.firstChild;
    for (const { node } of [...drawn.values()].sort((a, b) => a.row - b.row)) {
      if (node === next) next = node.nextSibling;
      else this.list.insertBefore(node, next);
    }
    this.#drawn = drawn;
    const hasChanged = this.#measure(inSight);
    if (hasChanged) this.#scroll();
    const top = this.#scrolled - this.#top() + this.#offsetOf(from);
    this.list.style.top = `${top}px`;
    // Rows below the spacer's end would make the scroll bar longer.
    this.list.style.maxHeight = `${this.spacer.offsetHeight - top}px`;
    return hasChanged;
  }

  /** Returns whether a height has changed. */
  #measure(rows) {
    let hasChanged = this.#extra.size > MEASURED_MAX;
    if (hasChanged) this.#extra.clear();
    for (const { row, node } of rows) {
      const extra = Math.max(0, node.offsetHeight - HEIGHT);
      hasChanged ||= extra !== (this.#extra.get(row) ?? 0);
      if (extra > 0) this.#extra.set(row, extra);
      else this.#extra.delete(row);
    }
    return hasChanged;
  }

  /** The pixels above a row, as if all rows existed. */
  #offsetOf(row) {
    let pixels = row * HEIGHT;
    for (const [other, extra] of this.#extra) if (other < row) pixels += extra;
    return pixels;
  }

  #rowAt(pixels) {
    let [low, high] = [0, this.#count];
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      if (this.#offsetOf(middle) <= pixels) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  #anchorAt(top) {
    const row = top >= this.#topMax() - 1 && top > 0 ? this.#count : this.#rowAt(top);
    this.#anchor = { row, below: Math.max(0, Math.min(top, this.#topMax())) - this.#offsetOf(row) };
  }

  #top() {
    return Math.max(0, Math.min(this.#offsetOf(this.#anchor.row) + this.#anchor.below, this.#topMax()));
  }

  #topMax() {
    return Math.max(0, this.#offsetOf(this.#count) - this.viewport.clientHeight);
  }

  #scale() {
    return this.#offsetOf(this.#count) > PIXELS_MAX ? this.#topMax() / (PIXELS_MAX - this.viewport.clientHeight) : 1;
  }

  #scroll() {
    this.spacer.style.height = `${Math.min(this.#offsetOf(this.#count), PIXELS_MAX)}px`;
    const wanted = this.#top() / this.#scale();
    // Set scrollTop only if necessary, because setting it stops momentum scrolling on a touch screen.
    if (Math.abs(this.viewport.scrollTop - wanted) >= 1) this.viewport.scrollTop = wanted;
    this.#scrolled = this.viewport.scrollTop;
  }
}

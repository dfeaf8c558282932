// Turns a line of output into DOM nodes. Colours and cursor movements are applied, and other escape sequences are
// dropped. The output is only ever inserted as text, never as HTML.

// biome-ignore lint/suspicious/noControlCharactersInRegex: these are what it looks for
const CONTROL = /[\b\r]|\x1b(?:\[([ -?]*)([@-~])|\][^\x07\x1b]*(?:\x07|\x1b\\)?|\(.)?/g;

/** The eight ANSI colours, in shades that suit light and dark themes. Bright variants use the same shades. */
const COLOURS = ["dim", "red", "green", "amber", "blue", "violet", "teal", "text"].map((name) => `var(--${name})`);
const SETS = { 1: "bold", 2: "faint", 3: "italic", 4: "underline" };
const CLEARS = { 22: ["bold", "faint"], 23: ["italic"], 24: ["underline"] };

/** Limits cursor movements to a wide terminal's width, so that a few bytes cannot create millions of spaces. */
const MOVE_MAX = 300;
const BLANK = [" ", {}];

function ofPalette(n) {
  if (n < 16) return COLOURS[n % 8];
  if (n >= 232) return `rgb(${Array(3).fill(8 + 10 * (n - 232))})`;
  const level = (weight) => [0, 95, 135, 175, 215, 255][Math.floor((n - 16) / weight) % 6];
  return `rgb(${[36, 6, 1].map(level)})`;
}

/** The style after a sequence that ends with `m`. */
function restyled(before, parameters) {
  let style = { ...before };
  const codes = parameters.split(/[;:]/).map(Number);
  while (codes.length > 0) {
    const code = codes.shift();
    const layer = code % 60 < 40 ? "color" : "background";
    if (code === 0) style = {};
    else if (code in SETS) style[SETS[code]] = true;
    else if (code in CLEARS) for (const name of CLEARS[code]) style[name] = false;
    else if (code === 38 || code === 48) {
      style[layer] = codes.shift() === 5 ? ofPalette(codes.shift()) : `rgb(${codes.splice(0, 3)})`;
    } else if (code === 39 || code === 49) style[layer] = null;
    else if (code % 60 >= 30 && code % 60 < 48) style[layer] = COLOURS[code % 10];
  }
  return style;
}

function span(text, style, wanted) {
  const node = document.createElement("span");
  node.className = Object.values(SETS)
    .filter((name) => style[name])
    .join(" ");
  if (style.color) node.style.color = style.color;
  if (style.background) node.style.background = `color-mix(in srgb, ${style.background} 30%, transparent)`;
  for (const [at, piece] of (wanted ? text.split(wanted) : [text]).entries()) {
    node.append(at % 2 ? Object.assign(document.createElement("mark"), { textContent: piece }) : piece);
  }
  return node;
}

/** What a terminal shows of one line. A cursor that moves up and down within it gives it several rows. */
class Screen {
  /** The rows, keyed by their distance from the first row. Each is a list of `[character, style]`. */
  #rows = new Map();
  #row = 0;
  #column = 0;
  style = {};

  get #cells() {
    if (!this.#rows.has(this.#row)) this.#rows.set(this.#row, []);
    return this.#rows.get(this.#row);
  }

  print(text) {
    const cells = this.#cells;
    for (const character of text) cells[this.#column++] = [character, this.style];
  }

  /** Applies a backspace, a carriage return, or an escape sequence given by its final letter. */
  apply(command, parameters = "") {
    const number = Number.parseInt(parameters, 10) || 0;
    const count = Math.min(Math.max(number, 1), MOVE_MAX);
    const columns = { "\b": this.#column - 1, "\r": 0, C: this.#column + count, D: this.#column - count, G: count - 1 };
    const column = { ...columns, E: 0, F: 0 }[command] ?? this.#column;
    this.#column = Math.max(0, Math.min(column, Math.max(this.#column, MOVE_MAX)));
    this.#row += { A: -count, F: -count, B: count, E: count }[command] ?? 0;
    if (command === "m") this.style = restyled(this.style, parameters);
    if (command === "K" && number === 1) this.#cells.fill(undefined, 0, this.#column + 1);
    else if (command === "K" || command === "J") this.#cells.splice(number === 0 ? this.#column : 0);
  }

  /** `[text, style]` of each stretch in one style. */
  pieces() {
    const rows = [...this.#rows].sort(([a], [b]) => a - b).filter(([, cells]) => cells.some(Boolean));
    const pieces = [];
    for (const [at, [, cells]] of rows.entries()) {
      if (at > 0) pieces.push(["\n", BLANK[1]]);
      for (const [character, style] of Array.from(cells, (cell) => cell ?? BLANK)) {
        if (pieces.at(-1)?.[1] === style) pieces.at(-1)[0] += character;
        else pieces.push([character, style]);
      }
    }
    return pieces;
  }
}

function piecesOf(line) {
  if (line.search(CONTROL) < 0) return [[line, {}]];
  const screen = new Screen();
  let from = 0;
  for (const found of line.matchAll(CONTROL)) {
    screen.print(line.slice(from, found.index));
    screen.apply(found[2] ?? found[0], found[1]);
    from = found.index + found[0].length;
  }
  screen.print(line.slice(from));
  return screen.pieces();
}

/** The DOM nodes for a line. Highlights the matches of `wanted`, a regular expression with one group. */
export function coloured(line, wanted) {
  return piecesOf(line).map(([text, style]) => span(text, style, wanted));
}

/** The text of a line as it is displayed, without escape sequences. */
export function plain(line) {
  return piecesOf(line)
    .map(([text]) => text)
    .join("");
}

// Turns a line of output into nodes: colours are kept, other escape sequences dropped. Its text only ever becomes text.

// biome-ignore lint/suspicious/noControlCharactersInRegex: these are what it looks for
const ESCAPE = /\x1b(?:\[([ -?]*)([@-~])|\][^\x07\x1b]*(?:\x07|\x1b\\)?|\(.)?/g;

/** The eight colours, as they are readable in light and dark. The bright ones are the same. */
const COLOURS = ["dim", "red", "green", "amber", "blue", "violet", "teal", "text"].map((name) => `var(--${name})`);
const SETS = { 1: "bold", 2: "faint", 3: "italic", 4: "underline" };
const CLEARS = { 22: ["bold", "faint"], 23: ["italic"], 24: ["underline"] };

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

/** The nodes of a line. What `wanted`, a pattern with one group, finds in it is marked. */
export function coloured(line, wanted) {
  // Of a progress bar only the last state.
  const text = line.split("\r").findLast((piece) => piece.replace(ESCAPE, "")) ?? "";
  const nodes = [];
  let [style, from] = [{}, 0];
  for (const found of text.matchAll(ESCAPE)) {
    if (found.index > from) nodes.push(span(text.slice(from, found.index), style, wanted));
    if (found[2] === "m") style = restyled(style, found[1]);
    from = found.index + found[0].length;
  }
  return [...nodes, span(text.slice(from), style, wanted)];
}

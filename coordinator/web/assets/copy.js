// Copies a selection in the log. Only the visible rows are in the DOM, so the lines between the selection's ends are
// fetched.

import { plain } from "./ansi.js";

/** The most lines that can be copied. Anything longer should be downloaded as a file. */
const LINES_MAX = 200000;

/** The position of one end of a selection, as `[line, character]`. Returns `outside` if it is not in a row. */
function placeOf(node, offset, outside) {
  const row = (node instanceof Element ? node : node.parentElement).closest(".row");
  if (!row?.dataset.line) return outside;
  const [text, before] = [row.lastElementChild, new Range()];
  before.selectNodeContents(text);
  if (before.comparePoint(node, offset) < 0) return [Number(row.dataset.line), 0];
  before.setEnd(node, offset);
  return [Number(row.dataset.line), before.toString().length];
}

function cut(texts, from, to) {
  const shown = texts.map(plain);
  shown.push(shown.pop()?.slice(0, to) ?? "");
  return shown.join("\n").slice(from);
}

/** Makes copying include selected lines that are not in the DOM. `say` shows the user a progress message. */
export function copyWhole(viewport, lines, say) {
  let fetched = { key: null, text: "" };
  viewport.addEventListener("keydown", (event) => {
    if (event.key !== "a" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    getSelection().selectAllChildren(viewport.firstElementChild);
  });
  document.addEventListener("copy", async (event) => {
    const range = getSelection().isCollapsed ? null : getSelection().getRangeAt(0);
    if (!range || ![range.startContainer, range.endContainer].some((end) => viewport.contains(end))) return;
    const [first, from] = placeOf(range.startContainer, range.startOffset, [1, 0]);
    const [last, to] = placeOf(range.endContainer, range.endOffset, [lines.total, Infinity]);
    // An unfinished line has no line number, but all of its text is in the DOM.
    if (range.startContainer.parentElement?.closest(".row")?.dataset.line === "") return;
    event.preventDefault();
    const [key, count] = [[first, from, last, to].join(), last - first + 1];
    if (count > LINES_MAX)
      return say(`Not copied: more than ${LINES_MAX.toLocaleString()} lines. Raw has the whole log.`);
    const known = lines.known(first, last);
    if (known || fetched.key === key) {
      event.clipboardData.setData("text/plain", known ? cut(known, from, to) : fetched.text);
      return say(known ? "" : `Copied ${count.toLocaleString()} lines.`);
    }
    say(`Fetching ${count.toLocaleString()} lines to copy…`);
    const texts = await lines.texts(first, last).catch(() => null);
    if (!texts) return say("Not copied: the lines cannot be fetched.");
    fetched = { key, text: cut(texts, from, to) };
    // Browsers allow copying only for a few seconds after a key press.
    if (!document.execCommand("copy")) say("The lines have now loaded. Copy again.");
  });
}

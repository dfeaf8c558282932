// Tracks a log's groups, and maps displayed rows to log lines when some lines are folded or were overwritten by cursor
// movements. Rows count from 0, and lines from 1.

/** How many of the first items of a sorted list fulfil a condition. */
function countWhile(items, condition) {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (condition(items[middle])) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class Folds {
  /** The groups in order, as `{first, last, title, isOpen}`. An unfinished group has no `last` and is not folded. */
  #groups = [];
  /** The `[first, last]` ranges of lines that later output has overwritten. */
  #overwritten = [];
  /** The hidden ranges, from after `first` through `last`. Each has the running total of hidden lines. */
  #folded = [];

  /** Takes the next part of the log's outline. */
  add({ marks, overwritten = [] }) {
    this.#overwritten = this.#overwritten.concat(overwritten);
    for (const { kind, line, title } of marks.filter((mark) => mark.kind !== "error")) {
      const newest = this.#groups.at(-1);
      if (newest) newest.last ??= kind === "group" ? line - 1 : line;
      if (kind === "group") this.#groups.push({ first: line, last: null, title, isOpen: false });
    }
    this.#count();
  }

  /** The group that this line begins or belongs to. */
  of(line) {
    const group = this.#groups[countWhile(this.#groups, ({ first }) => first <= line) - 1];
    return group && line <= (group.last ?? line) ? group : null;
  }

  set(group, isOpen) {
    group.isOpen = isOpen;
    this.#count();
  }

  /** Unfolds whatever is hiding this line. */
  reveal(line) {
    const group = this.of(line);
    if (group && line > group.first) group.isOpen = true;
    this.#overwritten = this.#overwritten.filter(([first, last]) => line < first || last < line);
    this.#count();
  }

  rowsOf(lines) {
    return lines - (this.#folded.at(-1)?.hidden ?? 0);
  }

  lineAt(row) {
    const before = countWhile(this.#folded, ({ last, hidden }) => last - hidden <= row);
    return row + 1 + (this.#folded[before - 1]?.hidden ?? 0);
  }

  /** The row that shows a line. For a hidden line, this is the row of its group. */
  rowOf(line) {
    const before = this.#folded[countWhile(this.#folded, ({ first }) => first < line) - 1];
    return before ? Math.max(0, Math.max(line, before.last) - before.hidden - 1) : line - 1;
  }

  #count() {
    const closed = this.#groups.filter((group) => group.last !== null && !group.isOpen);
    const all = closed.concat(this.#overwritten.map(([first, last]) => ({ first: first - 1, last })));
    this.#folded = [];
    for (const { first, last } of all.sort((a, b) => a.first - b.first)) {
      const before = this.#folded.at(-1);
      if (!before || before.last < first) {
        this.#folded.push({ first, last, hidden: (before?.hidden ?? 0) + last - first });
      } else if (before.last < last) {
        Object.assign(before, { last, hidden: before.hidden + last - before.last });
      }
    }
  }
}

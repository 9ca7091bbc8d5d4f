// The field for SQL: CodeMirror, or a plain one in a build without it.
import { KEYWORDS, suggest } from "./completion.js";
import { fill, h } from "./dom.js";

/** Has an `element`, and methods for its text. `selection()` gives two offsets. */
export const sqlInput = (options) => (window.CodeMirror ? codeMirror : plain)(options);

function codeMirror({ text, onChange, catalog }) {
  const { CodeMirror } = window;
  const element = h("div", { class: "input" });
  const mode = {
    ...CodeMirror.resolveMode("text/x-pgsql"),
    // Its own list has many common column names.
    keywords: Object.fromEntries(KEYWORDS.map((word) => [word, true])),
    hooks: { '"': (stream) => (stream.match(/^[^"]*"?/), "quoted") },
  };
  const editor = CodeMirror(element, {
    value: text,
    mode,
    lineNumbers: true,
    lineWrapping: true,
    matchBrackets: true,
    smartIndent: false,
    screenReaderLabel: "SQL",
    // Tab leaves the field, as it does any other.
    extraKeys: { "Ctrl-Space": () => complete(true), Tab: false, "Shift-Tab": false },
  });
  const beforeCursor = () => editor.getLine(editor.getCursor().line).slice(0, editor.getCursor().ch);

  /** Enter takes a suggestion only if the user has asked for the list or moved in it: the word may be an alias. */
  function complete(isWanted) {
    const move = (by) => (_, list) => {
      isWanted = true;
      list.moveFocus(by);
    };
    const Enter = (_, list) => (isWanted ? list.pick() : CodeMirror.Pass);
    editor.showHint({ hint, completeSingle: false, extraKeys: { Up: move(-1), Down: move(1), Enter } });
  }

  async function hint() {
    const to = editor.getCursor();
    if (/string|comment|quoted|number/.test(editor.getTokenTypeAt(to))) return null;
    const { prefix, list } = await suggest(catalog, editor.getValue(), beforeCursor());
    const render = (item, _, { text, detail }) => fill(item, h("span", {}, text), h("small", {}, detail));
    return { list: list.map((one) => ({ ...one, render })), from: CodeMirror.Pos(to.line, to.ch - prefix.length), to };
  }

  /** Underlines the text between two offsets, until the next change or mark. */
  function mark(from, to) {
    editor.getAllMarks().forEach((old) => old.className === "culprit" && old.clear());
    if (from < to) editor.markText(editor.posFromIndex(from), editor.posFromIndex(to), { className: "culprit" });
  }

  editor.on("changes", onChange);
  editor.on("changes", () => mark(0, 0));
  editor.on("inputRead", (_, { text }) => {
    if (text.join("\n").length === 1 && /([\p{L}\d_]{3}|\.)$/u.test(beforeCursor())) complete(false);
  });
  new ResizeObserver(() => editor.refresh()).observe(element);
  return {
    element,
    text: () => editor.getValue(),
    setText: (text) => editor.setValue(text),
    selection: () => ["from", "to"].map((end) => editor.indexFromPos(editor.getCursor(end))),
    insert: (text) => editor.replaceSelection(text),
    focus: () => editor.focus(),
    mark,
    closeSuggestions: () => editor.closeHint(),
  };
}

function plain({ text, onChange }) {
  const attributes = { class: "input", "aria-label": "SQL", spellcheck: "false", autocapitalize: "off" };
  const element = h("textarea", { ...attributes, oninput: onChange }, text);
  function replace(text, from, to) {
    element.setRangeText(text, from, to, "end");
    onChange();
  }
  return {
    element,
    text: () => element.value,
    setText: (text) => replace(text, 0, element.value.length),
    selection: () => [element.selectionStart, element.selectionEnd],
    insert: (text) => replace(text, element.selectionStart, element.selectionEnd),
    focus: () => element.focus(),
    mark() {},
    closeSuggestions() {},
  };
}

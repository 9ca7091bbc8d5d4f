// The statements that were run in this tab, and its draft. They are forgotten on logout and when another user logs in.

const KEY = "ancho.history";
const MAX_ENTRIES = 50;
const MAX_CHARACTERS = 20_000;
const MAX_DRAFT_CHARACTERS = 1_000_000;
/** Statements that may hold a secret are not stored. This errs on the side of forgetting. */
const SECRET =
  /password|identified|_pass\b|secret|token|credential|authorization|connection_string|(access|api|account|private)[_ ]?key|:\/\/\S*[@?]/i;

export const mayHoldSecret = (sql) => SECRET.test(sql);

let stored = read();

function read() {
  try {
    return JSON.parse(sessionStorage.getItem(KEY)) ?? { entries: [] };
  } catch {
    return { entries: [] };
  }
}

function write(value) {
  stored = value;
  try {
    sessionStorage.setItem(KEY, JSON.stringify(value));
  } catch {
    // Without storage, the history lasts until the page is reloaded.
  }
}

/** Makes the history this user's. Returns whether it was not theirs before. */
export function claim(user) {
  const isNew = stored.user !== user;
  if (isNew) write({ user, entries: [] });
  return isNew;
}

export const clear = () => write({ entries: [] });

/** Newest first. */
export const entries = () => stored.entries;

export function add(sql) {
  if (sql.length > MAX_CHARACTERS || mayHoldSecret(sql)) return;
  write({ ...stored, entries: [sql, ...stored.entries.filter((entry) => entry !== sql)].slice(0, MAX_ENTRIES) });
}

export const draft = () => stored.draft ?? "";

/** Returns whether the text will survive a reload. */
export function keepDraft(text) {
  const isKept = text.length <= MAX_DRAFT_CHARACTERS && !mayHoldSecret(text);
  write({ ...stored, draft: isKept ? text : "" });
  return isKept;
}

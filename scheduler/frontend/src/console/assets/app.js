// The entry point: who is logged in, the navigation, and the page that the URL's fragment names.
import * as api from "./api.js";
import { datasetsPage } from "./datasets.js";
import { fill, h } from "./dom.js";
import { createEditor } from "./editor.js";
import * as history from "./history.js";
import { loginForm } from "./login.js";
import { nodesPage } from "./nodes.js";
import { queriesPage } from "./queries.js";
import { queryPage } from "./query.js";
import { sessionsPage } from "./sessions.js";
import { shapesPage } from "./shapes.js";
import { snapshotsPage } from "./snapshots.js";
import { tablePage, tablesPage } from "./table.js";
import { usagePage } from "./usage.js";
import { failure, notice } from "./widgets.js";

/** Each page gets the `user`, the `editor`, the `path` below its own, and a `signal` that aborts when it is left. */
const PAGES = [
  { path: "sql", title: "SQL", open: ({ editor }) => editor.open() },
  { path: "queries", title: "Queries", open: (context) => (context.path[0] ? queryPage : queriesPage)(context) },
  { path: "shapes", title: "Shapes", open: shapesPage },
  { path: "sessions", title: "Sessions", open: sessionsPage },
  { path: "tables", title: "Tables", open: (context) => (context.path[0] ? tablePage : tablesPage)(context) },
  { path: "nodes", title: "Nodes", open: nodesPage },
  { path: "usage", title: "Usage", open: usagePage },
  { path: "datasets", title: "Datasets", open: datasetsPage },
  { path: "snapshots", title: "Snapshots", open: snapshotsPage },
];

let user = null;
/** Outlives its page and an expired login, so that neither loses a statement. */
let editor = null;
let visit = new AbortController();
/** The tabs share one login. Each message is a key of `CHANGES`. */
const tabs = new BroadcastChannel("ancho.login");

const CHANGES = {
  loggedIn: start,
  loggingOut: () => awaitLogout(notice("Logging out…")),
  logoutFailed: () =>
    awaitLogout(notice("The scheduler did not confirm the logout, so your session may still be valid.", "warn")),
  loggedOut() {
    forget();
    askForLogin("You have logged out.");
  },
};

function announce(change) {
  tabs.postMessage(change);
  CHANGES[change]();
}

/** A tab at another port of this host shares the cookie, but not the channel. */
async function checkLogin() {
  const now = user?.authenticated && (await api.whoami().catch(() => null));
  if (now && user && now.user !== user.user) start();
}

async function start() {
  const { signal } = leave();
  try {
    const now = await api.whoami();
    if (signal.aborted) return;
    user = now;
  } catch (error) {
    if (signal.aborted) return;
    if (error.code === "unauthenticated") return askForLogin();
    const retry = h("button", { type: "button", onclick: start }, "Try again");
    return fill(document.body, h("main", { class: "login" }, failure(error), retry));
  }
  if (history.claim(user.user) || !editor) {
    editor?.close();
    editor = createEditor(user.user);
  }
  route();
}

/** Ends the page, and shows no other until the user is known again. */
function leave() {
  user = null;
  visit.abort();
  visit = new AbortController();
  fill(document.body);
  return visit;
}

function forget() {
  editor?.close();
  editor = null;
  history.clear();
}

function askForLogin(message) {
  leave();
  document.title = "Log in · Ancho";
  fill(document.body, loginForm(message, () => announce("loggedIn")));
  document.querySelector("input").focus();
}

/** Clears the screen whether or not the scheduler answers. */
function awaitLogout(message) {
  leave();
  forget();
  const retry = h("button", { type: "button", onclick: logOut }, "Try again");
  fill(document.body, h("main", { class: "login" }, message, retry));
}

async function logOut() {
  announce("loggingOut");
  try {
    await api.logOut();
  } catch {
    return announce("logoutFailed");
  }
  announce("loggedOut");
}

function route() {
  if (!user) return;
  visit.abort();
  visit = new AbortController();
  const [, path, ...below] = location.hash.split("/");
  const page = PAGES.find((candidate) => candidate.path === path) ?? PAGES[0];
  const main = h(
    "main",
    { tabindex: -1 },
    page.open({ user, editor, path: below.map(decode), signal: visit.signal }),
  );
  document.title = `${page.title} · Ancho`;
  fill(document.body, header(page), main);
  (main.querySelector("textarea") ?? main).focus({ preventScroll: true });
}

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function header(current) {
  const link = (page) => h("a", { href: `#/${page.path}`, "aria-current": page === current && "page" }, page.title);
  const account = user.authenticated
    ? [
        h("span", { class: "user" }, user.user),
        h("span", { class: "badge plain" }, user.role ?? "no role"),
        h("button", { type: "button", onclick: logOut }, "Log out"),
      ]
    : h("span", { class: "badge warn" }, "Authentication is off");
  return h(
    "header",
    { class: "top" },
    h("span", { class: "brand" }, h("img", { src: "console/icon.svg", alt: "" }), "Ancho"),
    h("nav", { "aria-label": "Pages" }, PAGES.map(link)),
    h("div", { class: "account" }, account),
  );
}

api.events.addEventListener(
  "unauthenticated",
  () => user && askForLogin("Your session has ended. Log in again to continue."),
);
tabs.addEventListener("message", ({ data }) => CHANGES[data]?.());
addEventListener("focus", checkLogin);
addEventListener("hashchange", route);
start();

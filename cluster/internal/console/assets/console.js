// The pages work without this script. It adds local times, the age of a page that can't be updated,
// moving partitions, and the sign-in with a code. It writes foreign text only to textContent.
"use strict";

/** @type {number} When the page last got the state of the cluster. */
let updatedAt = Date.now();
/** @type {Map<string, DOMRect>} Where each partition was before an update. */
const places = new Map();

/** @param {string} id @returns {HTMLElement} */
function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/** @returns {void} */
function showLocalTimes() {
  const today = new Date().toDateString();

  for (const element of document.querySelectorAll("time")) {
    const time = new Date(element.dateTime);
    const day = time.toDateString() === today ? "" : time.toLocaleDateString("en", { month: "short", day: "numeric" }) + ", ";
    element.textContent = day + time.toTimeString().slice(0, "seconds" in element.dataset ? 8 : 5);
    element.title = time.toString();
  }
}

/** @param {string} reason @returns {void} */
function showStale(reason) {
  byId("stale-reason").textContent = reason;
  byId("stale").hidden = false;
  showStaleAge();
}

/** @returns {void} */
function showStaleAge() {
  const seconds = Math.round((Date.now() - updatedAt) / 1000);
  byId("stale-age").textContent = seconds < 120 ? `${seconds} s` : `${Math.floor(seconds / 60)} min`;
}

/** @returns {void} */
function rememberPlaces() {
  places.clear();
  for (const element of document.querySelectorAll("[data-moves]")) {
    places.set(element.id, element.getBoundingClientRect());
  }
}

/** @returns {void} */
function animateMoves() {
  if (matchMedia("(prefers-reduced-motion: reduce)").matches) return;

  for (const element of document.querySelectorAll("[data-moves]")) {
    const from = places.get(element.id);
    const to = element.getBoundingClientRect();
    if (from && (from.x !== to.x || from.y !== to.y)) {
      element.animate([{ translate: `${from.x - to.x}px ${from.y - to.y}px` }, { translate: "0 0" }], { duration: 700, easing: "ease-in-out" });
    }
  }
}

/** Signs in with the code that mqbctl console has put into the address. @returns {void} */
function useCode() {
  const form = document.getElementById("login");
  if (!(form instanceof HTMLFormElement) || location.pathname !== "/login" || location.hash.length < 2 || location.hash === "#content") return;

  /** @type {HTMLInputElement} */ (byId("secret")).value = location.hash.slice(1);
  history.replaceState(null, "", "/login");
  form.submit();
}

/** @param {string} name @param {(event: CustomEvent) => void} handle @returns {void} */
function onHtmx(name, handle) {
  document.addEventListener("htmx:" + name, /** @type {EventListener} */ (handle));
}

// A tab in the background needs only its title, which says whether routes are stopped.
onHtmx("before:request", (event) => {
  if (document.hidden && Date.now() - updatedAt < 30_000) event.preventDefault();
});

onHtmx("after:request", (event) => {
  const { response, text } = event.detail.ctx;
  if (response.status === 200) {
    rememberPlaces();
    return;
  }

  event.preventDefault();
  if (response.status === 401) {
    location.reload();
  } else if (!response.headers.get("Content-Type")?.startsWith("text/plain")) {
    showStale(`The node answers with status ${response.status}.`);
  } else {
    showStale(text);
  }
});

onHtmx("error", () => showStale("The node that serves this page doesn't answer. If the cluster has other nodes, open one of their consoles."));

onHtmx("after:swap", () => {
  updatedAt = Date.now();
  byId("stale").hidden = true;
  showLocalTimes();
  animateMoves();
});

// A button says that its action is running, and a second click doesn't repeat it.
document.addEventListener("submit", (event) => {
  const button = event.submitter;
  if (!button?.dataset.busy) return;

  if (button.ariaDisabled === "true") {
    event.preventDefault();
    return;
  }

  button.ariaDisabled = "true";
  button.textContent = button.dataset.busy;
});

// A page from the browser's memory would show its old state, and busy buttons.
addEventListener("pageshow", (event) => {
  if (event.persisted) location.reload();
});

addEventListener("hashchange", useCode);
setInterval(showStaleAge, 1000);
showLocalTimes();
useCode();

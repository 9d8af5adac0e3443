// Keeps the state of the page in the URL fragment, so that a link or a reload shows the same view.

/** The minimum time between two updates of the address, in milliseconds. Browsers limit their rate. */
const ADDRESS_INTERVAL = 100;

/** Synchronizes a page with the address. The fragment has only what differs from the opening screen. */
class Address {
  /** @param {Page} page */
  constructor(page) {
    this.page = page;
    this.writtenAt = -Infinity;
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    this.timer = undefined;
    addEventListener('hashchange', (event) => this.read(event.newURL));
  }

  /**
   * Shows the view that a URL describes.
   * @param {string} url
   */
  read(url) {
    const changes = Object.fromEntries(new URLSearchParams(new URL(url).hash.slice(1)));
    this.page.toOpeningScreen();
    if (!Object.keys(changes).length) return;
    this.page.restore({ ...this.page.opening, ...changes });

    // A link that was written by hand may have an event, but no range that contains it.
    if (!changes.range && !changes.lanes) this.page.select(this.page.selected, this.page.selectedLog);
  }

  /** Schedules an update of the address. */
  update() {
    this.timer ??= setTimeout(() => this.write(), this.writtenAt + ADDRESS_INTERVAL - performance.now());
  }

  /** Writes the current state to the address, without adding an entry to the browser's history. */
  write() {
    this.timer = undefined;
    const changes = Object.entries(this.page.state()).filter(([name, value]) => value !== this.page.opening[name]);
    const url = new URL(location.href);
    url.hash = new URLSearchParams(changes).toString();
    if (url.href === location.href) return;

    history.replaceState(null, '', url);
    this.writtenAt = performance.now();
  }
}

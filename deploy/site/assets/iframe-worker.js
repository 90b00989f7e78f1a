// The search runs in a worker, which browsers refuse to start from a local file. There, this class
// runs the worker's script in a hidden frame. It has only what the search uses of a worker.
if (location.protocol === "file:") {
  window.Worker = class {
    #frame = document.createElement("iframe");
    #started;

    constructor(url) {
      this.#frame.hidden = true;
      this.#frame.srcdoc = `<script src="${new URL(url, location.href)}"></script>`;
      this.#started = new Promise((resolve) => {
        this.#frame.onload = () => {
          const scope = this.#frame.contentWindow;
          scope.postMessage = (data) => this.onmessage?.({ data: structuredClone(data) });
          resolve(scope);
        };
      });
      document.body.append(this.#frame);
    }

    postMessage(message) {
      const data = structuredClone(message);
      this.#started.then((scope) => scope.onmessage({ data }));
    }

    terminate() {
      this.#frame.remove();
    }
  };
}

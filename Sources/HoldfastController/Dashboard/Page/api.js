// The connection to the controller that serves this page. docs/leases/api.md describes the protocol.

/** A call that has failed. `code` is the API's error code, or 'closed' if there was no response. */
export class Failure extends Error {
  constructor(message, code) {
    super(message)
    this.code = code
  }
}

/** Waits for this time, or until `signal` is aborted. */
export const pause = (ms, signal) => new Promise(resolve => {
  const end = () => {
    clearTimeout(timer)
    signal.removeEventListener('abort', end)
    resolve()
  }
  const timer = setTimeout(end, signal.aborted ? 0 : ms)
  signal.addEventListener('abort', end)
})

export class Connection {
  #socket = new WebSocket(`wss://${location.host}/api`)
  #calls = new Map()
  #lastID = 0
  /** The account's role, after the log-in. */
  role

  constructor() {
    this.#socket.onclose = () => this.close()
    this.#socket.onmessage = ({ data }) => {
      const message = JSON.parse(data)
      this.#calls.get(message['request-id'])?.(message.error && new Failure(message.error, message['error-code']), message.response)
    }
  }

  get isOperator() { return ['operator', 'admin'].includes(this.role) }

  async logIn({ account, token }) {
    await this.#response(0, 5000, end => { this.#socket.onopen = () => end() })
    const tag = account.startsWith('user-') ? account : `user-${account}`
    this.role = (await this.call('Admin', 'Login', { 'auth-tag': tag, credentials: token }, { version: 3 })).role
  }

  /** Returns the response. If there is none within `timeout` milliseconds, closes the connection. */
  call(type, request, params = {}, { version = 1, timeout = 20000 } = {}) {
    const id = ++this.#lastID
    return this.#response(id, timeout, () => {
      if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify({ 'request-id': id, type, version, request, params }))
      else this.close()
    })
  }

  #response(id, timeout, start) {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => this.close(), timeout)
      const end = (error, response) => {
        clearTimeout(timer)
        this.#calls.delete(id)
        error ? reject(error) : resolve(response)
      }
      this.#calls.set(id, end)
      start(end)
    })
  }

  close() {
    // Browsers log a warning if a socket is closed while it connects.
    if (this.#socket.readyState === WebSocket.CONNECTING) this.#socket.onopen = () => this.#socket.close()
    else this.#socket.close()
    for (const end of this.#calls.values()) end(new Failure('The controller has not answered. A requested change may or may not have been made. Check the current state before you repeat it.', 'closed'))
  }
}

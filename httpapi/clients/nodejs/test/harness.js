// Real nodes, a proxy that makes faults, and programs in processes of their own.
'use strict'

const assert = require('node:assert/strict')
const {execFileSync, spawn} = require('node:child_process')
const {once} = require('node:events')
const fs = require('node:fs')
const http = require('node:http')
const net = require('node:net')
const {tmpdir} = require('node:os')
const {createInterface} = require('node:readline')
const {buffer} = require('node:stream/consumers')
const {setTimeout: sleep} = require('node:timers/promises')
const {Client} = require('nsqmesh')

// The limit of every wait. It is below the default msgTimeoutMs, which would hide a stranded job.
const PATIENCE_MS = 50_000

const PROGRAM = process.env.NSQMESH_TEST_BINARY
const PORTS = ['tcp', 'http', 'https', 'lookup-tcp', 'lookup-http', 'admin-http', 'gossip', 'cluster']

delete process.env.NSQMESH_ADDRESS
delete process.env.NSQMESH_TOKEN

async function wait(condition) {
  for (const deadline = performance.now() + PATIENCE_MS; performance.now() < deadline; await sleep(10)) {
    const result = await condition()
    if (result) return result
  }
  assert.fail(`${condition} did not come true`)
}

/** Starts what one test needs, and ends it in the reverse order. The test's queue is t/c. */
class Rig {
  logs = []
  #cleanups = []

  constructor(t) {
    this.folder = fs.mkdtempSync(`${tmpdir()}/nsqmesh-`)
    t.after(async () => {
      for (const cleanup of this.#cleanups.reverse()) await Promise.allSettled([cleanup()])
      fs.rmSync(this.folder, {recursive: true})
    })
  }

  static async withNode(t, flags = [], program = PROGRAM) {
    const rig = new Rig(t)
    await rig.#startNode(flags, program)
    await rig.call('POST', '/topic/create')
    await rig.call('POST', '/channel/create')
    return rig
  }

  static async withSecuredNode(t) {
    const rig = new Rig(t)
    const run = (program, words) =>
      `${execFileSync(program, words.split(' '), {cwd: rig.folder, stdio: 'pipe'})}`
    for (const name of ['tls', 'other']) {
      const subject = `-subj /CN=${name} -addext subjectAltName=IP:127.0.0.1`
      run('openssl', `req -x509 -newkey rsa:2048 -nodes ${subject} -keyout ${name}.key -out ${name}.pem`)
    }
    rig.login = {
      token: run(PROGRAM, 'user create --file=users --token root admin'),
      caFile: `${rig.folder}/tls.pem`,
    }
    const flags = '--tls-cert=tls.pem --tls-key=tls.key --tls-required=true --auth-file=users --auth-clients'
    await rig.#startNode(flags.split(' '), PROGRAM)
    return rig
  }

  async #startNode(flags, program) {
    const ports = PORTS.map(port => `--${port}-address=127.0.0.1:0`)
    const common = ['serve', '--data-path=.', '--broadcast-address=127.0.0.1', '--log-level=error']
    this.#spawn(program, [...common, ...ports, ...flags], {cwd: this.folder})
    await wait(() => fs.existsSync(`${this.folder}/nsqmesh.addr`))
    this.addresses = JSON.parse(fs.readFileSync(`${this.folder}/nsqmesh.addr`))
  }

  #spawn(program, args, options) {
    const child = spawn(program, args, {stdio: ['pipe', 'pipe', 'inherit'], ...options})
    child.exited = once(child, 'exit')
    this.#cleanups.push(() => child.kill('SIGKILL') && child.exited)
    return child
  }

  /** Runs an ES module that finds the node by the environment. */
  runProgram(source) {
    const env = {...process.env, NSQMESH_ADDRESS: this.addresses.http}
    const child = this.#spawn(process.execPath, ['--input-type=module', '-e', source], {env})
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
    child.nextLine = async () => (await lines.next()).value
    return child
  }

  client(nodes = this.addresses.http, options = {}) {
    const log = line => this.logs.push(line)
    const client = new Client(nodes, {logger: {warn: log, error: log}, timeoutMs: 600_000, ...options})
    this.#cleanups.push(() => client.close())
    return client
  }

  async proxy() {
    const proxy = new FaultyProxy(this.addresses.http)
    await once(proxy.server.listen(0, '127.0.0.1'), 'listening')
    this.#cleanups.push(() => proxy.server.close().closeAllConnections())
    proxy.address = `127.0.0.1:${proxy.server.address().port}`
    return proxy
  }

  /** Returns an address that is ours, but accepts no connection: the near end of a connection to the node. */
  async refusingAddress() {
    const port = this.addresses.tcp.split(':')[1]
    const socket = net.connect({host: '127.0.0.1', port, localAddress: '127.0.0.1', allowHalfOpen: true})
    await once(socket, 'connect')
    this.#cleanups.push(() => socket.destroy())
    return `127.0.0.1:${socket.localPort}`
  }

  async call(method, route, query = '', body = undefined) {
    const names = route === '/policy/set' ? 'pattern=t' : 'topic=t&channel=c'
    const response = await fetch(`http://${this.addresses.http}${route}?${names}&${query}`, {method, body})
    const text = await response.text()
    assert.equal(response.status, 200, text)
    return text.startsWith('{') ? JSON.parse(text) : undefined
  }

  put = (...bodies) => this.call('POST', '/mpub', '', bodies.join('\n'))
  setPolicy = settings => this.call('POST', '/policy/set', '', JSON.stringify(settings))
  stats = async () => (await this.call('GET', '/stats', 'format=json')).topics[0].channels[0]
  count = async name => (await this.stats())[`${name}_count`] ?? 0
  nextAttempt = async () => (await this.call('POST', '/receive', 'wait=30s')).messages[0].attempts
  awaitCount = (name, count) => wait(async () => (await this.count(name)) === count)
  awaitError = () => wait(async () => (await this.call('GET', '/channel/errors')).errors?.[0]?.error)
  awaitTrace = () => wait(async () => (await this.call('GET', '/channel/traces')).traces?.[0]?.text)
  awaitLog = text => wait(() => this.logs.find(line => line.includes(text)))
}

/** Passes requests to a node. `faults` has, by route, a function that takes the next one instead. */
class FaultyProxy {
  faults = {}
  seen = []
  posesAsNode = true

  constructor(node) {
    this.server = http.createServer({keepAliveTimeout: 0}, (request, response) => {
      this.#serve(node, request, response).catch(() => response.destroy())
    })
    this.server.httpAllowHalfOpen = true
  }

  requests = route => this.seen.filter(exchange => exchange.route === route)

  async #serve(node, request, response) {
    const {method, socket, url} = request
    const {pathname: route, searchParams} = new URL(url, 'http://proxy')
    const body = await buffer(request)
    const target = `http://${node}${url.replace('wait=5s', 'wait=0s')}`
    const askNode = () => fetch(target, method === 'GET' ? {} : {method, body})
    const respond = (status, text) =>
      response
        .writeHead(status, {'X-Nsqmesh-Client-Port': this.posesAsNode ? socket.remotePort : 1})
        .end(text)
    const passOn = async () => {
      const answer = await askNode()
      response.setHeader('X-Nsqmesh-Duplicates', answer.headers.get('X-Nsqmesh-Duplicates') ?? 0)
      respond(answer.status, await answer.text())
    }
    const loseResponse = () => askNode().then(() => socket.destroy())
    const exchange = {
      route,
      url,
      body,
      askNode,
      query: Object.fromEntries(searchParams),
      socket,
      response,
      respond,
      passOn,
      loseResponse,
    }
    const serve = this.faults[route] ?? passOn
    delete this.faults[route]
    this.seen.push(exchange)
    await serve(exchange)
  }
}

/** Gives all requests of a route to a fault, until the returned function is called. */
function keepFailing(proxy, route, fault) {
  proxy.faults[route] = function serve(exchange) {
    proxy.faults[route] = serve
    return fault(exchange)
  }
  return () => delete proxy.faults[route]
}

function blockEventLoop(ms) {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
}

module.exports = {Rig, blockEventLoop, keepFailing, wait}

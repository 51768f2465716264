'use strict'

const assert = require('node:assert/strict')
const {test} = require('node:test')
const {execFileSync} = require('node:child_process')
const dns = require('node:dns')
const {once} = require('node:events')
const {readFileSync} = require('node:fs')
const http = require('node:http')
const net = require('node:net')
const {Client} = require('nsqmesh')
const {Rig} = require('./harness.js')

test('the environment gives nodes and token, but no proxy', async t => {
  const rig = await Rig.withSecuredNode(t)
  const refusing = await rig.refusingAddress()
  const before = process.env
  t.after(() => Object.assign(process, {env: before}))
  process.env = {
    NSQMESH_ADDRESS: `${refusing}, ${rig.addresses.https}`,
    NSQMESH_TOKEN: rig.login.token,
    HTTPS_PROXY: `http://${refusing}`,
  }
  const mesh = rig.client(null, {tls: {ca: readFileSync(rig.login.caFile)}})
  assert.equal((await mesh.publish('t', 'x')).resent, false)
})

test('a wrong setting gives one clear error', async t => {
  const rig = await Rig.withNode(t)
  const {login, folder, addresses: secured} = await Rig.withSecuredNode(t)
  for (const [address, options, topic, message] of [
    [secured.https, {...login, token: 'wrong'}, 't', /UNAUTHORIZED.*check the option token/],
    [secured.https, {...login, caFile: `${folder}/other.pem`}, 't', /not trusted.*check caFile/],
    [`https://${secured.https}`, {}, 't', /not trusted.*check caFile/],
    [secured.https, {}, 't', /needs an address with https:/],
    [secured.http, {}, 't', new RegExp(`use https:// and port ${secured.https.split(':')[1]}`)],
    [secured.http, login, 't', /does not speak TLS/],
    [rig.addresses.tcp, {}, 't', /TCP protocol.*4151/],
    [rig.addresses.lookup_http, {}, 't', /does not serve.*4151/],
    [rig.addresses.admin_http, {}, 't', /does not serve.*4151/],
    [rig.addresses.http, {}, 'no spaces', /no spaces.*1 to 64 letters/],
    [await rig.refusingAddress(), {retryForMs: 300}, 't', /ECONNREFUSED/],
  ]) {
    const mesh = rig.client(address, {retryForMs: 600_000, ...options})
    await assert.rejects(mesh.work(topic, 'c', String), {name: 'RequestError', message})
    await assert.rejects(mesh.publish(topic, 'x'), {message, unconfirmed: false})
  }
  assert.deepEqual(rig.logs, [])
})

for (const [name, serve] of Object.entries({
  frozen() {},
  draining: (_, response) => response.writeHead(503).end(),
})) {
  test(`a name with several addresses gets past a ${name} one`, async t => {
    const rig = await Rig.withNode(t)
    const port = rig.addresses.http.split(':')[1]
    const first = http.createServer(serve)
    await once(first.listen(port, '127.0.0.2'), 'listening')
    t.after(() => first.close().closeAllConnections())
    resolveTo(t, '127.0.0.2', '127.0.0.1')
    const mesh = rig.client(`mq.internal:${port}`, {timeoutMs: 1000, retryForMs: 30_000})
    assert.equal((await mesh.publish('t', 'x')).resent, true)
  })
}

test('a name with several addresses gets past a dead one, whatever the flags are', async t => {
  const rig = await Rig.withNode(t)
  const port = rig.addresses.http.split(':')[1]
  const before = net.getDefaultAutoSelectFamily()
  t.after(() => net.setDefaultAutoSelectFamily(before))
  net.setDefaultAutoSelectFamily(false)
  // The near end of a connection is an address of ours that accepts none.
  const near = net.connect({host: '127.0.0.1', port, localAddress: '127.0.0.2', localPort: Number(port)})
  await once(near, 'connect')
  t.after(() => near.destroy())
  resolveTo(t, '127.0.0.2', '127.0.0.1')
  assert.equal((await rig.client(`mq.internal:${port}`, {retryForMs: 0}).publish('t', 'x')).resent, false)
})

test('a name with several addresses gets past a silent one, whatever the flags are', async t => {
  const rig = await Rig.withNode(t)
  const port = rig.addresses.http.split(':')[1]
  const before = net.getDefaultAutoSelectFamily()
  t.after(() => net.setDefaultAutoSelectFamily(before))
  net.setDefaultAutoSelectFamily(false)
  // A listener that accepts nothing ignores new connections once its backlog is full.
  const silent = rig.runProgram(`
    import net from 'node:net'
    net.createServer().listen({host: '127.0.0.2', port: ${port}, backlog: 1}, () => {
      console.log('listening')
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
    })`)
  await silent.nextLine()
  for (let i = 0; i < 2; i++) {
    const filler = net.connect({host: '127.0.0.2', port}).on('error', () => {})
    t.after(() => filler.destroy())
    await once(filler, 'connect')
  }
  resolveTo(t, '127.0.0.2', '127.0.0.1')
  await rig.client(`mq.internal:${port}`, {timeoutMs: 1000, retryForMs: 30_000}).publish('t', 'x')
  await rig.awaitCount('message', 1)
})

function resolveTo(t, ...addresses) {
  const found = addresses.map(address => ({address, family: 4}))
  t.mock.method(dns, 'lookup', (_host, _options, done) => process.nextTick(done, null, found))
}

test('a CA is trusted in DER too, but only for the name that it has signed', async t => {
  const {login, folder, addresses} = await Rig.withSecuredNode(t)
  execFileSync('openssl', 'x509 -in tls.pem -outform der -out ca.der'.split(' '), {cwd: folder})
  const options = {...login, caFile: `${folder}/ca.der`, timeoutMs: 600_000}
  await new Client(addresses.https, options).publish('t', 'x')
  resolveTo(t, '127.0.0.1')
  const byName = new Client(addresses.https.replace('127.0.0.1', 'mq.test'), options)
  await assert.rejects(byName.publish('t', 'x'), /not trusted/)
})

test('the success of another server is no publish', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  proxy.faults['/pub'] = ({respond}) => respond(200, '<html>Welcome</html>')
  await assert.rejects(rig.client(proxy.address).publish('t', 'x'), /does not serve \/pub/)
})

test('a refusal of a proxy is retried, and that of a node is final', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const mesh = rig.client(proxy.address, {retryForMs: 600_000})
  for (const status of [404, 408, 429]) {
    for (const body of ['', '{"message": "Please try again"}']) {
      proxy.faults['/pub'] = ({respond}) => respond(status, body)
      assert.equal((await mesh.publish('t', 'x')).resent, status === 408)
    }
  }
  for (const [code, status] of Object.entries({NOT_FOUND: 404, QUEUE_FULL: 429})) {
    proxy.faults['/pub'] = ({respond}) => respond(status, `{"message": "${code}: why"}`)
    await assert.rejects(mesh.publish('t', 'x'), {code})
  }
  await rig.awaitCount('message', 6)
})

test('a connection is left before a proxy would close it', async t => {
  const proxy = await (await Rig.withNode(t)).proxy()
  const now = performance.now.bind(performance)
  let skippedMs = 0
  t.mock.method(performance, 'now', () => now() + skippedMs)
  for (const [keepAlive, idleMs, isReused] of [
    ['timeout=40', 2000, true],
    ['max=100, Timeout=20', 19_500, false],
    ['timeout=600', 51_000, false],
    ['max=5', 10_000, true],
  ]) {
    const mesh = new Client(proxy.address, {timeoutMs: 600_000})
    proxy.faults['/pub'] = ({response}) => response.setHeader('Keep-Alive', keepAlive).end('OK')
    await mesh.publish('t', 'x')
    skippedMs += idleMs
    await mesh.publish('t', 'x')
    assert.equal(proxy.seen.at(-1).socket === proxy.seen.at(-2).socket, isReused, keepAlive)
    await mesh.close()
  }
})

test('a runtime may read into a buffer of its own, as Bun does', async t => {
  const rig = await Rig.withNode(t)
  const {connect} = net
  t.mock.method(net, 'connect', options => {
    const {onread} = options
    return connect(onread ? {...options, onread: {...onread, buffer: Buffer.alloc(1000)}} : options)
  })
  assert.equal((await rig.client().publish('t', 'x')).resent, false)
})

test('a token goes unencrypted only to loopback, or with http://', () => {
  const token = 'secret'
  const message = /^(?!.*secret).*token unencrypted.* or http:\/\/\S+:4151 to allow/
  for (const nodes of [
    'mq.test',
    '192.0.2.1:4151',
    '[2001:db8::1]',
    '127.0.0.1.test',
    'https://mq.test,mq.test',
  ]) {
    assert.throws(() => new Client(nodes, {token}), {name: 'TypeError', message})
    assert.throws(() => new Client(nodes, {token, caFile: ''}), {message})
    new Client(nodes)
    new Client(nodes, {token, tls: {}})
  }
  new Client('localhost,LOCALHOST:1,127.0.0.2,[::1]:4151,0.0.0.0,http://mq.test:4151', {token})
})

test('invalid options are refused without showing secrets', () => {
  const isDiscreet = error => !error.message.includes('secret')
  for (const nodes of [
    [],
    'tcp://mq1',
    'mq1:port',
    'mq1\r\nX: y',
    'https://anna:secret@mq1',
    {token: 'secret'},
  ]) {
    assert.throws(() => new Client(nodes), isDiscreet)
  }
  for (const options of [
    'secret',
    {token: 'secret\r\nX: y'},
    {caFile: __filename},
    {timeoutMs: 0},
    {logger: {}},
  ]) {
    assert.throws(() => new Client('mq1', options), isDiscreet)
  }
})

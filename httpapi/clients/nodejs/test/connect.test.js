'use strict'

const assert = require('node:assert/strict')
const {test} = require('node:test')
const {readFileSync} = require('node:fs')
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

test('the success of another server is no publish', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  proxy.faults['/pub'] = ({respond}) => respond(200, '<html>Welcome</html>')
  await assert.rejects(rig.client(proxy.address).publish('t', 'x'), /does not serve \/pub/)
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

// Users, ACLs and sessions on the development broker of the console guide.
import assert from 'node:assert/strict'
import { startProxy } from './proxy.mjs'

/** @typedef {import('playwright-core').Page} Page */

/** @param {import('./harness.mjs').Harness} t */
export default async function (t) {
  const cluster = await t.startCluster({
    users: ['alice:secret', 'eve:evepw', 'carol:carolpw'],
    properties: {
      'minikafka.http.test.api.enable': true,
      'minikafka.http.remote.console.enable': true,
      'minikafka.http.trusted.proxies': '127.0.0.1',
      'minikafka.http.allowed.hosts': 'rebound-proxy.test',
    },
  })
  /** @type {(page: Page, user: string, password: string, outcome?: string) => Promise<void>} */
  const logIn = async (page, user, password, outcome = 'Log out') => {
    await t.fill(page, { User: user, Password: password })
    await Promise.all([
      page.waitForResponse(r => r.request().method() === 'POST'),
      page.keyboard.press('Enter'),
    ])
    await page.getByText(outcome).waitFor()
  }
  /** @type {(user: string, password: string) => Promise<Page>} */
  const openAs = async (user, password) => {
    const page = await t.newPage(cluster)
    await t.open(page, 'topics')
    await logIn(page, user, password)
    return page
  }
  /** @type {(page: Page) => Promise<void>} */
  const awaitSessionEnd = async page => {
    await page.evaluate(() => dispatchEvent(new Event('refresh')))
    await page.getByText('Your session has ended. Your password was changed, or').waitFor()
  }
  const wrong = 'invalid username or password'
  const alice = await openAs('alice', 'secret')

  await t.act(alice, 'Create topic', { Name: 'orders' })
  await t.open(alice, 'topics/orders')
  await t.act(alice, 'Produce', { Value: 'tea' })
  await t.open(alice, 'users')
  await alice.getByText('Default access: deny.').waitFor()
  await t.act(alice, 'Create user', { Name: 'bob', Password: 'bobpw' })
  await t.open(alice, 'acls')
  await alice.getByText('Default access: deny.').waitFor()
  const rule = { Principal: 'User:bob', 'Resource name': 'orders' }
  for (const [mistake, message] of [
    [{ Principal: 'User: bob' }, /use "User:bob"/],
    [{ Principal: 'user:bob' }, /use "User:bob"/],
    [{ 'Resource name': 'secret-*' }, /use "secret-" with the pattern type prefixed/],
    [{ 'Resource name': '*', 'Pattern type': 'prefixed' }, /as a literal name/],
    [{ Host: 'localhost' }, /use an IP address/],
    [{ Principal: 'User:alice', Permission: 'deny' }, /super user/],
  ]) {
    await t.openDialog(alice, 'Create ACL', { ...rule, ...mistake })
    assert.match(await t.submit(alice), message)
    if (mistake.Host) await t.check(alice, 'acl-rejected')
    await t.closeDialog(alice)
  }
  await alice.getByRole('cell', { name: 'User:eve', exact: true }).first().waitFor()
  assert.equal(await alice.getByRole('cell', { name: /bob|alice/ }).count(), 0)
  await t.act(alice, 'Create ACL', { ...rule, Principal: 'User:bob ' })
  const bob = await openAs('bob', 'bobpw')
  await t.open(bob, 'acls')
  await bob.getByText('Default access: unknown.').waitFor()
  await t.open(bob, 'topics/orders')
  await bob.getByRole('cell', { name: 'tea' }).waitFor()
  await t.act(alice, 'Create ACL', { ...rule, Permission: 'deny', 'Resource name': 'orders ' })
  await t.press(bob, 'Refresh')
  await bob.getByText('TOPIC_AUTHORIZATION_FAILED').first().waitFor()

  const [eve, carol] = [await openAs('eve', 'evepw'), await openAs('carol', 'carolpw')]
  await t.open(alice, 'users')
  await t.act(alice, 'Delete user eve')
  await awaitSessionEnd(eve)
  await logIn(eve, 'eve', 'evepw', wrong)
  await t.act(alice, 'Change password of carol', { Password: 'changed' })
  await awaitSessionEnd(carol)
  await logIn(carol, 'carol', 'carolpw', wrong)
  await logIn(carol, 'carol', 'changed')
  await t.openDialog(alice, 'Delete user bob')
  await alice.getByText('deletes the ACL User:bob allow read on topic orders').waitFor()
  await t.check(alice, 'delete-user')
  await t.closeDialog(alice)
  await Promise.all([bob, eve, carol].map(page => page.close()))

  // The session expires while a dialog is open.
  await t.open(alice, 'topics')
  await t.openDialog(alice, 'Create topic', { Name: 'late' })
  const clock = { method: 'POST', body: JSON.stringify({ advanceMs: 12 * 3600_000 }) }
  assert.ok((await fetch(`${cluster.url()}/clock`, clock)).ok)
  await alice.keyboard.press('Enter')
  await alice.getByText('Your session has ended. A session lasts for').waitFor()
  await t.check(alice, 'session-expired')
  await logIn(alice, 'alice', 'secret')
  await alice.getByRole('link', { name: 'orders' }).waitFor() // The login returns to the same page.
  assert.equal(await alice.getByRole('link', { name: 'late' }).count(), 0)
  await alice.close()

  for (const tls of [false, true]) {
    const proxy = await startProxy(cluster, {
      tls,
      name: 'rebound-proxy.test',
      client: '192.0.2.7',
    })
    const page = await t.newPage(proxy, undefined, { ignoreHTTPSErrors: true })
    await t.open(page, 'topics')
    await logIn(page, 'alice', 'secret', tls ? 'Log out' : 'would expose your password')
    const cookies = await page.context().cookies()
    assert.deepEqual(
      cookies.map(c => [c.secure, c.httpOnly, c.sameSite]),
      tls ? [[true, true, 'Strict']] : [],
    )
    if (tls) {
      await t.act(page, 'Create topic', { Name: 'proxied' })
      await t.press(page, 'Log out')
      await page.getByRole('heading', { name: 'Log in' }).waitFor()
      assert.deepEqual(await page.context().cookies(), [])
    }
    await page.close()
    proxy.close()
  }
  await cluster.stop()

  const open = await t.startCluster({ nodes: 1, secure: false })
  const page = await t.newPage(open)
  await t.open(page, 'acls')
  await page.getByText(/--user NAME:PASSWORD.*super.users/).waitFor()
  await page.getByText('Default access: allow. The cluster has no authorizer').waitFor()
  await t.check(page, 'acls-disabled')
  assert.equal(await page.getByRole('button', { name: 'Create ACL' }).count(), 0)
  await page.close()
  await open.stop()

  const allowing = await t.startCluster({
    users: ['alice:secret'],
    properties: { 'allow.everyone.if.no.acl.found': true },
  })
  const guest = await t.newPage(allowing)
  await t.open(guest, 'users')
  await logIn(guest, 'alice', 'secret')
  await guest.getByText('Default access: allow. Every user may use a resource').waitFor()
  await guest.close()
  await allowing.stop()
}

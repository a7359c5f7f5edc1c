// The view that lists and searches leases, shows the history of one, and pins and revokes it.

import { Failure, pause } from './api.js'
import { $, button, card, confirm, dateAndTime, duration, facts, failure, h, number, quiet, showDetails, table, update } from './dom.js'

const pageSize = 50
const note = lease => lease.revoking ? ' (revoked)' : lease.pinned ? ' (pinned)' : ''
const remaining = lease => (lease.holder == null ? 'not held' : lease.end > Date.now() ? duration(lease.end - Date.now()) : 'no time left') + note(lease)
const session = lease => lease['session-version'] && lease.namespace !== 'session' ? lease.instance : null
const withEnd = lease => ({ ...lease, end: Date.now() + lease['expires-in-ms'] })

export function leasesView(connection, signal, parameters) {
  const search = parameters.get('search') ?? ''
  // Without a model, the calls use the account's default model.
  const model = parameters.get('model') ?? undefined
  const keyOf = ({ namespace, lease }) => ({ model, namespace, lease })
  const open = changes => { location.hash = `#leases/${new URLSearchParams({ ...model && { model }, search, ...changes })}` }
  let models = []
  // The keys of the monitored leases in this model, and their latest states.
  let [monitoredKeys, monitored] = [[], []]
  // The last lease of each page before the current one.
  let previous = []
  let page, error, selected, total, readAt
  let isChanged = false
  let refreshing = Promise.resolve()

  async function check(leases) {
    const { results, cursor } = leases.length === 0 ? { results: [] } : await connection.call('Lease', 'Check', { leases: leases.map(keyOf) })
    return { cursor, leases: results.map((result, index) => withEnd({ ...keyOf(leases[index]), ...result })) }
  }

  /**
   * Reads the page and the selected lease again. A search reads all leases, so it is repeated only on request.
   * `requested` is the new value of `previous`, if the user has asked for a page.
   */
  function refresh(requested) {
    return refreshing = refreshing.then(async () => {
      if (signal.aborted) return
      readAt = Date.now()
      if (models.length === 0) connection.call('Model', 'List').then(answer => { models = answer.models }, () => {}).then(show)
      const isRetry = !page && error?.code === 'try again'
      if (search && !requested && !isRetry) {
        if (!page) return
        page = { ...page, ...await check(page.leases) }
      } else {
        const list = await connection.call('Lease', 'List', { model, search, after: (requested ?? previous).at(-1), limit: pageSize })
        ;[page, previous] = [{ ...list, leases: (await check(list.leases)).leases }, requested ?? previous]
      }
      // Only checks of up to 64 leases report when a tenure began.
      if (!search) monitored = (await Promise.all([monitoredKeys.slice(0, 64), monitoredKeys.slice(64)].map(check))).flatMap(part => part.leases)
      const shown = selected
      if (shown) {
        const [{ leases: [lease] }, { tenures, incomplete }] = await Promise.all([check([shown]), connection.call('Lease', 'History', keyOf(shown))])
        if (selected === shown) selected = { ...lease, tenures, incomplete }
      }
      error = null
    }).catch(failed => { error = failed }).then(show)
  }

  /** Notices when a lease gets or loses a holder. Extensions cause no event; see `isDue`. */
  async function watch() {
    await refresh([])
    while (!signal.aborted) {
      await connection.call('Lease', 'Watch', { model, after: page?.cursor, limit: 1, 'timeout-ms': 15000 }).then(
        answer => { isChanged ||= answer.gap || answer.changes.length > 0 }, () => { isChanged = true })
      await pause(3000, signal)
    }
  }

  /** Whether a lease that is shown has used a third of its time, so that its holder may have extended it. */
  const isDue = lease => lease['expires-in-ms'] > 0 && lease.end - Date.now() < lease['expires-in-ms'] * 2 / 3

  async function perform(method, lease, fields) {
    const { results: [result] } = await connection.call('Lease', method, { leases: [{ ...keyOf(lease), ...fields }] })
    await refresh()
    if (result.outcome === 'applied') return
    const reasons = { 'not-held': 'The lease no longer has this holder.', held: 'The lease has another holder now.' }
    throw new Failure(result.error?.message ?? reasons[result.reason ?? result.outcome] ?? `The outcome is "${result.outcome}" (${result.reason}).`)
  }

  function actions(lease) {
    const target = `This lease is in the namespace ${lease.namespace}, and ${lease.holder == null ? 'is free' : `its holder is ${lease.holder}`}.`
    const ask = (verb, consequences, method, fields) =>
      button(verb, () => confirm(`${verb}: ${lease.lease}`, [target, ...consequences], verb, () => perform(method, lease, fields)))
    const members = lease.namespace === 'session' && 'This is a session. All leases in it end with it.'
    const next = lease.candidates > 0 ? 'Then the best candidate gets it.' : 'Then any client can claim it.'
    return h('div', { class: 'row' },
      lease.pinned
        ? ask('Unpin', ['This removes all pins of the lease, including those of other accounts.', 'It then expires unless its holder extends it. If its time has already passed, it expires at once.'], 'Unpin', { force: true })
        : ask('Pin', ['The lease will not expire, even if its holder crashes. No other client gets it until you unpin or revoke it.'], 'Pin', {}),
      lease.holder != null && [
        !lease.revoking && ask('Revoke', [`${lease.holder} can no longer extend the lease, and keeps it until its granted time has passed. A pin does not keep it longer.`, next, members], 'Revoke', { token: lease.token }),
        ask('Revoke at once', [`${lease.holder} loses the lease immediately, but may continue its work until it notices.`, `${next} So two programs can act as the holder at the same time.`, members], 'Revoke', { token: lease.token, force: true }),
      ])
  }

  function showSelected() {
    // A lease that was selected by its name has no state until the first check.
    if (!('end' in selected)) return showDetails(selected.lease, error ? failure(error) : quiet('Loading…'))
    const { tenures, token } = selected
    const start = selected['start-ms']
    showDetails(selected.lease,
      facts({
        Namespace: selected.namespace, Holder: selected.holder, Remaining: remaining(selected), Token: token && String(token),
        Session: session(selected), Instance: !session(selected) && selected.instance, Value: selected.value,
        'Held since': token && tenures && (start ? dateAndTime(start) : 'before the stored history'),
        Pinned: selected.pinned ? 'yes' : 'no', Candidates: selected.candidates ? number(selected.candidates) : null,
      }),
      connection.isOperator ? actions(selected) : quiet('Pinning and revoking need the role operator.'),
      selected['first-candidates'] && [h('h3', {}, 'First candidates'), table(selected['first-candidates'], {
        Candidate: candidate => candidate.holder, Priority: candidate => String(candidate.priority),
      })],
      h('h3', {}, 'History'), failure(error), selected.incomplete && quiet('Earlier tenures may be missing.'),
      !tenures?.length ? quiet(tenures ? 'No tenure is stored.' : 'Loading…') : table(tenures.toReversed(), {
        Holder: tenure => tenure.holder, Token: tenure => String(tenure.token), Start: tenure => dateAndTime(tenure['start-ms']),
        End: tenure => tenure.reason ? `${dateAndTime(tenure['end-ms'])} (${tenure.released ? 'released' : tenure.reason})` : '–',
      }))
  }

  function select(lease) {
    selected = lease
    for (const name of ['namespace', 'lease']) parameters.set(name, lease[name])
    showSelected()
    refresh()
  }

  function submit(event) {
    event.preventDefault()
    const text = event.target.search.value.trim()
    if (text === search) refresh([])
    else open({ search: text })
  }

  const leaseTable = leases => table(leases, {
    Lease: lease => button(lease.lease, () => select(lease), { class: 'link', 'data-key': JSON.stringify(keyOf(lease)) }),
    Namespace: lease => lease.namespace,
    Holder: lease => lease.holder ?? '–',
    'Held since': lease => dateAndTime(lease['start-ms']),
    Standbys: lease => number(lease.candidates),
    Remaining: remaining,
    Session: lease => session(lease) ?? '–',
  })

  function show() {
    if (signal.aborted) return
    update($('#view'), h('div', { hidden: monitored.length === 0 }, monitored.length > 0 && card('Monitored leases', leaseTable(monitored))), card(total == null || models.some(({ name }) => name !== 'controller') ? 'Leases' : `Leases (${number(total)} held)`,
      h('form', { class: 'row', role: 'search', onsubmit: submit },
        // The key makes `update` replace the element. If it moved the options, the browser would select the last one.
        h('select', { 'data-key': models.length, hidden: models.length < 2, 'aria-label': 'Model', onchange: event => open({ model: event.target.value }) },
          models.map(({ name }) => h('option', { selected: name === model }, name))),
        h('input', { name: 'search', type: 'search', value: search, maxlength: 64, autocapitalize: 'none', 'aria-label': 'Part of a name or holder', placeholder: 'Name or holder' }),
        h('button', { class: 'primary' }, 'Search')),
      failure(error),
      !page ? !error && quiet('Loading…') : page.leases.length === 0 ? quiet(search ? `No name or holder contains "${search}". Case matters.` : 'No lease is held.') : leaseTable(page.leases),
      search && page && !page.leases.some(({ lease }) => lease === search) &&
        h('p', {}, button('Show the history of this name', () => select({ namespace: 'lease', lease: search }))),
      (page?.more || previous.length > 0) && h('div', { class: 'row' },
        button('Previous', () => refresh(previous.slice(0, -1)), { disabled: previous.length === 0 }),
        button('Next', () => refresh([...previous, keyOf(page.leases.at(-1))]), { disabled: !page.more }))))
    if (!$('#details').open) selected = null
    if (selected) showSelected()
  }

  show()
  watch()
  if (parameters.has('lease')) select({ namespace: parameters.get('namespace') ?? 'lease', lease: parameters.get('lease') })
  let isRefreshing = false
  return overview => {
    total = overview.controllers.find(controller => controller.id === overview.id)?.leases
    monitoredKeys = overview.monitored.filter(lease => lease.model === (model ?? models[0]?.name))
    isChanged ||= !search && monitoredKeys.length !== monitored.length
    // Each read makes the leader write a log entry, so read rarely. Pins cause no event, so read at least every ten
    // seconds.
    const age = Date.now() - readAt
    if (!isRefreshing && age > 3000 && (isChanged || age > 10000 || page?.leases.some(isDue) || selected && isDue(selected))) {
      [isChanged, isRefreshing] = [false, true]
      refresh().then(() => { isRefreshing = false })
    }
    show()
  }
}

// Logs in, follows the state of the cluster, and shows the status, the alarms and the selected view.
//
// A view is a function of the connection, an AbortSignal and the parameters after the slash in the address. It returns
// a function that is called with each new overview. The signal is aborted when the view or the connection ends. A view
// stores the selected lease or worker in its parameters, so that the details dialog shows the same one after a
// reconnect.

import { Connection, Failure, pause } from './api.js'
import { $, cancelConfirmation, dateAndTime, duration, h, quiet, update } from './dom.js'
import { clusterView } from './cluster.js'
import { leasesView } from './leases.js'
import { workersView } from './workers.js'

const views = new Map([['cluster', clusterView], ['leases', leasesView], ['workers', workersView]])
let session, connection, overview, view, shownName, shownHash, parameters

function openView() {
  view?.abort()
  if (!connection) return
  const [requested, ...rest] = location.hash.slice(1).split('/')
  const name = views.has(requested) ? requested : 'cluster'
  for (const link of document.querySelectorAll('nav a')) link.ariaCurrent = link.hash === `#${name}` ? 'page' : null
  if (name !== shownName) update($('#view'))
  shownName = name
  cancelConfirmation()
  if (location.hash !== shownHash) $('#details').close()
  if (!$('#details').open) parameters = new URLSearchParams(rest.join('/'))
  shownHash = location.hash
  view = new AbortController()
  view.show = views.get(name)(connection, view.signal, parameters)
  if (overview) view.show(overview)
}

function showStatus(level, text) {
  $('#status').className = level
  update($('#status'), text)
  document.title = `${{ good: '', warning: 'Warning · ', critical: 'Problem · ' }[level]}Holdfast`
}

/** The address of a view on any controller. */
function addressOf(id, hash) {
  return id === overview.id ? hash : `https://${overview.controllers.find(controller => controller.id === id).address}/${hash}`
}

function alarmCard(alarm) {
  const isControllable = alarm.worker && connection?.isOperator
  const { model, namespace, lease } = alarm.lease ?? {}
  const key = [alarm.alert, alarm.controller, alarm.worker, model, namespace, lease].join()
  return h('section', { class: `card alarm old ${alarm.critical ? 'critical' : 'warning'}`, 'data-key': key },
    h('h2', {}, alarm.critical ? 'Critical: ' : 'Warning: ', alarm.text),
    alarm.detail && h('pre', {}, alarm.detail),
    h('p', {}, alarm.remedy),
    quiet(`Since ${dateAndTime(overview.date - alarm['age-ms'])} (${duration(alarm['age-ms'])}) · `,
      isControllable && [h('a', { href: addressOf(alarm.controller, `#workers/${new URLSearchParams({ name: alarm.worker })}`) }, 'Show the worker'), ' · '],
      alarm.lease && [h('a', { href: `#leases/${new URLSearchParams(alarm.lease)}` }, 'Show the lease'), ' · '],
      h('a', { href: `/monitoring.txt#:~:text=${alarm.alert}`, target: '_blank' }, 'Read the guide')))
}

function showOverview() {
  const { alarms, leader, controllers } = overview
  const level = alarms.some(alarm => alarm.critical) ? 'critical' : alarms.length ? 'warning' : 'good'
  const summary = alarms.length ? `${alarms.length} ${alarms.length > 1 ? 'problems need' : 'problem needs'} attention.` : 'The cluster is healthy.'
  const leading = leader ? ` Controller ${leader} leads, and ${controllers.filter(each => each.role).length} of ${controllers.length} controllers report.` : ''
  document.body.classList.remove('stale')
  update($('#controller'), `on controller ${overview.id}`)
  showStatus(level, summary + leading)
  update($('#alarms'), alarms.map(alarmCard))
  view.show(overview)
}

function showUnavailable(error) {
  const others = overview?.controllers.filter(controller => controller.id !== overview.id) ?? []
  document.body.classList.add('stale')
  showStatus('critical', error.code === 'closed' ? 'This controller cannot be reached. Trying again.' : `The state of the cluster is unknown: ${error.message}.`)
  update($('#alarms'), overview && h('section', { class: 'card' },
    h('p', {}, `The information below is from ${dateAndTime(overview.date)}.`),
    others.map(({ id }) => h('p', {}, h('a', { href: addressOf(id, location.hash) }, `Open the page of controller ${id}`)))))
}

async function followOverview(own, signal) {
  for (let after; !signal.aborted;) {
    try {
      const next = await own.call('Overview', 'Next', { after }, { timeout: 5000 })
      after = next.cursor
      const date = Date.now()
      overview = { ...next, date, activity: next.activity ? { ...next.activity, end: date - next.activity['age-ms'] } : overview.activity }
      showOverview()
    } catch (error) {
      // The other views still work without the overview, so that an operator can resume its worker.
      if (error.code !== 'try again') throw error
      showUnavailable(error)
      await pause(1000, signal)
    }
  }
}

/** Connects until the token is rejected or `signal` is aborted. */
async function run(credentials, signal) {
  for (let delay = 250; !signal.aborted; delay = Math.min(2 * delay, 5000)) {
    const own = new Connection()
    signal.onabort = () => own.close()
    try {
      await own.logIn(credentials)
      sessionStorage.credentials = JSON.stringify(credentials)
      document.body.classList.remove('disconnected')
      showLogIn(null)
      ;[connection, delay] = [own, 250]
      openView()
      await followOverview(own, signal)
    } catch (error) {
      if (!(error instanceof Failure)) console.error(error)
      if (signal.aborted) return
      view?.abort()
      connection = null
      const wasLoggedIn = 'credentials' in sessionStorage
      if (error.code === 'unauthorized access' || error.code === 'not valid') {
        return logOut(wasLoggedIn ? 'Your token is no longer valid.' : 'The account or the token is wrong.')
      }
      if (!wasLoggedIn) return logOut(error.code === 'closed' ? 'This controller cannot be reached.' : error.message)
      document.body.classList.add('disconnected')
      showLogIn(null)
      showUnavailable(error)
    } finally {
      own.close()
    }
    await pause(delay, signal)
  }
}

/** Ends the current connection, and opens a new one if there are credentials. */
function restart(credentials) {
  session?.abort()
  view?.abort()
  connection = null
  session = new AbortController()
  if (credentials) run(credentials, session.signal)
}

/** Shows the form with a message, or the dashboard if the message is null. */
function showLogIn(message) {
  $('#log-in').hidden = message === null
  $('#dashboard').hidden = $('nav').hidden = message !== null
  update($('#log-in-error'), message)
  $('#log-in').token.value = ''
  if (message !== null) $('#log-in').token.focus()
}

function logOut(message) {
  restart()
  sessionStorage.clear()
  overview = shownName = null
  for (const dialog of document.querySelectorAll('dialog')) dialog.close()
  for (const id of ['#controller', '#status', '#alarms', '#view', '#details', '#confirm']) update($(id))
  document.title = 'Holdfast'
  showLogIn(message)
}

/** A hidden tab has no connection and no timers. */
function followVisibility() {
  if (sessionStorage.credentials) restart(!document.hidden && JSON.parse(sessionStorage.credentials))
}

$('#log-in').onsubmit = event => {
  event.preventDefault()
  restart({ account: event.target.account.value.trim(), token: event.target.token.value.trim() })
}
$('#log-out').onclick = () => logOut('')
onhashchange = openView
document.onvisibilitychange = followVisibility
if (sessionStorage.credentials) followVisibility()
else showLogIn('')

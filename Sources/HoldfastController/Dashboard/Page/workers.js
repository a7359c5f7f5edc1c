// The view of this controller's workers: their graph, the reasons for their states, and the commands for them.

import { $, button, card, confirm, dateAndTime, duration, facts, failure, h, number, quiet, showDetails, table, update } from './dom.js'

const levels = { ready: 'good', parked: 'critical', 'backing-off': 'critical' }
const state = ({ state }) => h('span', { class: levels[state] ?? 'warning' }, state)
const names = steps => [...new Set(steps.flat().map(step => step.name))]
const graphStyle = new CSSStyleSheet()
document.adoptedStyleSheets = [graphStyle]

/** Converts the engine's drawing to an element in which each worker is a button. */
function graphElement(text, workers, select) {
  // The content security policy does not allow the drawing's own style element.
  const [style, rules] = text.match(/<style>(.*?)<\/style>/s)
  graphStyle.replaceSync(`.graph {${rules}}`)
  const svg = new DOMParser().parseFromString(text.replace(style, ''), 'image/svg+xml').documentElement
  svg.setAttribute('role', 'group')
  for (const box of svg.querySelectorAll('rect:has(title)')) {
    const name = workers.find(worker => box.textContent.startsWith(`${worker.name}: `))?.name
    if (!name) continue
    box.setAttribute('role', 'button')
    box.onclick = () => select(name)
  }
  return svg
}

export function workersView(connection, signal, parameters) {
  if (!connection.isOperator) {
    update($('#view'), card('Workers', h('p', {}, 'This view needs the role operator.')))
    return () => {}
  }
  const engine = (method, params) => connection.call('Engine', method, params)
  let workers = [], graph, selected, error, version, readAt
  let showsObservers = false
  let refreshing = Promise.resolve()

  function refresh() {
    return refreshing = refreshing.then(async () => {
      if (signal.aborted) return
      const name = selected?.name
      const [report, drawing, why, timeline] = await Promise.all([
        engine('Report'), engine('Graph', { format: 'svg', ...showsObservers && { workers: 'all' } }), name && engine('Why', { name }), name && engine('Timeline')])
      ;[workers, graph, readAt, error] = [report.manifolds, drawing.text, Date.now(), null]
      if (name && selected?.name === name) selected = { name, why: why.text, timeline: timeline.timeline }
    }).catch(failed => { error = failed }).then(show)
  }

  async function ask(verb, name) {
    const { impact } = await engine('Impact', { name })
    const stopped = names(impact.stops).filter(other => other !== name)
    const affected = names(impact.emptied)
    const isPark = verb === 'Park'
    confirm(`${verb} ${name}?`, [
      isPark ? `${name} stops until someone resumes it or the controller restarts.` : `${name} stops and starts again.`,
      stopped.length ? `These workers ${isPark ? 'stop' : 'restart'} with it: ${stopped.join(', ')}.` : `No other worker ${isPark ? 'stops' : 'restarts'}.`,
      affected.length > 0 && `These keep running, but without it: ${affected.join(', ')}.`,
      !isPark && impact['gap-ms'] != null && `Judging by earlier starts, this takes ${impact.least ? 'at least' : 'about'} ${duration(impact['gap-ms'])}.`,
      [name, ...stopped].includes('apiserver') && `All clients of this controller are disconnected, including this page.${isPark ? " Only 'holdfast engine resume --socket' on its host can undo this." : ''}`,
    ], verb, () => engine(verb, { name }).then(refresh))
  }

  function act(action) {
    return () => action().catch(failed => {
      error = failed
      show()
    })
  }

  const nextAttempt = worker => worker['retry-in-ms'] == null ? null : `in ${duration(readAt + worker['retry-in-ms'] - Date.now())}`

  function showSelected() {
    const { name, why, timeline } = selected
    const worker = workers.find(worker => worker.name === name)
    if (!worker || !why) return showDetails(name, error ? failure(error) : quiet('Loading…'))
    const spans = timeline.rows.find(row => row.name === name)?.spans ?? []
    const start = readAt - timeline['now-ms']
    showDetails(name,
      facts({
        State: state(worker), Starts: number(worker['start-count']), Failures: number(worker['failure-count']),
        'Last error': worker['last-error'], 'Next attempt': nextAttempt(worker), ...worker.details,
      }),
      h('div', { class: 'row' },
        button('Bounce', act(() => ask('Bounce', name)), { disabled: worker.state === 'parked' }),
        worker.state === 'parked' ? button('Resume', act(() => engine('Resume', { name }).then(refresh))) : button('Park', act(() => ask('Park', name)))),
      failure(error),
      h('h3', {}, 'Reason'),
      h('pre', {}, why),
      h('h3', {}, 'Timeline'),
      table(spans.slice(-20).toReversed(), {
        From: span => dateAndTime(start + span['begin-ms']),
        State: state,
        For: span => duration((span['end-ms'] ?? Date.now() - start) - span['begin-ms']),
      }))
  }

  function select(name) {
    selected = { name }
    parameters.set('name', name)
    showSelected()
    refresh()
  }

  function toggleObservers() {
    showsObservers = !showsObservers
    refresh()
  }

  function show() {
    if (signal.aborted) return
    update($('#view'),
      card('Workers of this controller only', quiet('An arrow leads to the worker that needs the other one. On a follower, leader-flag is only started and global-clock-updater waits.'), failure(error), graph
        ? h('div', { class: 'graph', tabindex: 0, role: 'group', 'aria-label': 'Graph of the workers. The table below lists all workers.' }, graphElement(graph, workers, select))
        : quiet('Loading…'),
      button(`${showsObservers ? 'Hide' : 'Show'} the workers that only observe`, toggleObservers)),
      card('States', table(workers, {
        Worker: worker => button(worker.name, () => select(worker.name), { class: 'link' }),
        State: state,
        Starts: worker => number(worker['start-count']),
        Failures: worker => number(worker['failure-count']),
        Reason: worker => worker.state === 'ready' ? null : worker.reason,
      })))
    if (!$('#details').open) selected = null
    if (selected) showSelected()
  }

  if (parameters.has('name')) select(parameters.get('name'))
  else refresh()
  return overview => {
    // The drawing says for how long each worker has been ready, so it is also read again after some time.
    if (overview['workers-version'] !== version || Date.now() - readAt > 30000) refresh()
    else if (selected && $('#details').open) showSelected()
    version = overview['workers-version']
  }
}

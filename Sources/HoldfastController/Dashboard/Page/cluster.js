// The view of the controllers, the activity of the last hour, and the changes of the leader.

import { $, bytes, card, date, dateAndTime, h, number, quiet, table, time, update } from './dom.js'

const hour = 3600e3

/** Draws the last hour, or all periods if the history is shorter. `series` maps each label to a key of the periods. */
function chart(title, activity, series) {
  const { periods, end } = activity
  if (periods.length === 0) return card(title, quiet('The first values appear after ten seconds.'))
  const length = Math.min(Math.max(periods.length, 30) * activity['period-ms'], hour)
  const highest = Math.max(...Object.values(series).flatMap(key => periods.map(period => period[key] ?? 0)))
  const top = highest || 1
  // A missing value interrupts the line. "h0" draws a dot for a value without neighbours.
  const line = key => periods.map((period, index) => {
    if (period[key] == null) return ''
    const x = 1 - (periods.length - 1 - index) * activity['period-ms'] / length
    return `${periods[index - 1]?.[key] == null ? 'M' : 'L'}${(1000 * x).toFixed(1)} ${(100 - 100 * period[key] / top).toFixed(1)}h0`
  }).join('')
  return card(title,
    quiet(`Highest: ${number(highest)}`),
    h('svg', { class: 'chart', viewBox: '0 0 1000 100', preserveAspectRatio: 'none', 'aria-hidden': 'true' },
      Object.values(series).map((key, index) => h('path', { class: `series-${index}`, d: line(key) }))),
    h('div', { class: 'row axis quiet', 'aria-hidden': 'true' }, h('span', {}, time(end - length)), h('span', {}, time(end))),
    Object.entries(series).map(([label, key], index) => h('p', {},
      h('svg', { class: 'key', viewBox: '0 0 24 10', 'aria-hidden': 'true' }, h('path', { class: `series-${index}`, d: 'M1 5H23' })),
      `${label}: ${number(periods.at(-1)[key])}`)))
}

const alarmCount = count => count > 0 ? h('strong', { class: 'critical' }, number(count)) : 'none'

function role(controller) {
  const level = { leader: 'good', follower: '', standby: '' }[controller.role] ?? 'warning'
  return h(controller.role === 'leader' ? 'strong' : 'span', { class: level }, controller.role ?? 'no report')
}

export const clusterView = () => overview => update($('#view'),
  card('Controllers', table(overview.controllers, {
    Controller: ({ id, address }) => h('span', {}, `${id} · `, id === overview.id ? address : h('a', { href: `https://${address}/` }, address)),
    Role: role,
    Alarms: ({ id }) => alarmCount(overview.alarms.filter(alarm => alarm.controller === id).length),
    Term: controller => number(controller.term),
    'Entries behind': controller => number(controller.lag),
    Leases: controller => number(controller.leases),
    'Free disk': controller => bytes(controller['available-bytes']),
    'Certificate until': controller => date(controller['certificate-expiry-ms']),
    Version: controller => controller.version ?? '–',
  })),
  h('div', { class: 'charts' },
    chart('Granted per second', overview.activity, { Claims: 'claims', Extensions: 'extensions' }),
    chart('Latency of claims in ms', overview.activity, { Median: 'p50-ms', '99th percentile': 'p99-ms' }),
    chart('Rejected per second', overview.activity, { Claims: 'rejected-claims', Extensions: 'rejected-extensions', Critical: 'rejected-critical' })),
  card('Changes of the leader', overview.leaders.length === 0 ? quiet('There has been no leader yet.') : table(overview.leaders.toReversed(), {
    Time: change => dateAndTime(overview.date - change['age-ms']),
    Leader: change => `controller ${change.leader}`,
    Term: change => number(change.term),
  })))

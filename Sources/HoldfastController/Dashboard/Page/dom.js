// Creates and updates elements, and formats values for the user's locale. Text is never parsed as HTML.

export const $ = selector => document.querySelector(selector)

const svgTags = ['svg', 'path']

/** Creates an element. Attributes and children that are false, null or undefined are left out. */
export function h(tag, attributes, ...children) {
  const element = svgTags.includes(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag)
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') element[name] = value
    else if (value !== false && value != null) element.setAttribute(name, value)
  }
  element.append(...children.flat(Infinity).filter(child => child !== false && child != null))
  return element
}

/** Gives `parent` these children. Keeps its elements where possible, so that focus, selection and scroll positions stay. */
export function update(parent, ...children) {
  const wanted = [...h('div', {}, children).childNodes]
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove()
  wanted.forEach((node, index) => {
    const old = parent.childNodes[index]
    if (!old) return parent.append(node)
    // A button with another key must lose the focus, because it now stands for something else.
    if (old.nodeName !== node.nodeName || old.dataset?.key !== node.dataset?.key) return old.replaceWith(node)
    if (!(node instanceof Element)) return old.data === node.data || (old.data = node.data)
    for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name)
    for (const { name, value } of node.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value)
    for (const name of ['onclick', 'onsubmit', 'onchange']) old[name] = node[name]
    update(old, ...node.childNodes)
  })
}

export const card = (title, ...children) => h('section', { class: 'card' }, h('h2', {}, title), children)
export const button = (text, onclick, attributes = {}) => h('button', { type: 'button', onclick, ...attributes }, text)
export const quiet = (...text) => h('p', { class: 'quiet' }, text)
export const failure = error => h('p', { class: 'critical', role: 'alert' }, error?.message)

/** `columns` maps each heading to a function that returns the cell of a row. */
export function table(rows, columns) {
  const cells = row => Object.entries(columns).map(([label, cell]) => h('td', { 'data-label': label }, cell(row)))
  return h('table', {},
    h('thead', {}, h('tr', {}, Object.keys(columns).map(label => h('th', { scope: 'col' }, label)))),
    h('tbody', {}, rows.map(row => h('tr', {}, cells(row)))))
}

/** A list of labels and values, without the missing values. */
export const facts = values => h('dl', {}, Object.entries(values).filter(([, value]) => value != null && value !== false)
  .map(([label, value]) => [h('dt', {}, label), h('dd', {}, value)]))

/** Fills the dialog for one lease or worker. */
export function showDetails(title, ...children) {
  const dialog = $('#details')
  update(dialog,
    h('div', { class: 'row title' }, h('h2', { id: 'details-title' }, title), button('Close', () => dialog.close())),
    h('p', { class: 'critical while-disconnected', role: 'alert' }, 'This controller cannot be reached. These details may be out of date, and actions do not work until it is back.'),
    children)
  // The details must not cover the confirmation or take its focus.
  if ($('#confirm').open) return
  if (!dialog.open) dialog.showModal()
  // The button that had the focus may be gone.
  else if (document.activeElement === document.body) dialog.querySelector('button').focus()
}

let latestAction, isConfirmed

/** Shows the consequences of an action, and performs it if the user agrees. If it fails, the dialog shows the error. */
export function confirm(title, consequences, verb, action) {
  const dialog = $('#confirm')
  const show = (error, canPerform = true) => update(dialog,
    h('h2', { id: 'confirm-title' }, title),
    h('div', { id: 'confirm-text' }, consequences.map(text => text && h('p', {}, text))),
    error || canPerform ? failure(error) : quiet('Waiting for the controller…'),
    h('div', { class: 'row' }, button(canPerform ? 'Cancel' : 'Close', () => dialog.close()), button(verb, perform, { class: 'primary', disabled: !canPerform })))
  function perform() {
    isConfirmed = true
    show(null, false)
    // An action cannot be repeated after its connection has closed.
    const showFailure = error => show(error, error.code !== 'closed')
    // The user may have closed the dialog and opened it for another action by then.
    action().then(() => latestAction === action && dialog.close(), error => latestAction === action && showFailure(error))
  }
  latestAction = action
  isConfirmed = false
  show()
  dialog.showModal()
}

/** Closes the dialog of an action, unless the user has confirmed the action and must still learn its outcome. */
export function cancelConfirmation() {
  if (!isConfirmed) $('#confirm').close()
}

const formatter = (format, missing = '–') => value => value == null ? missing : format.format(value)
const unit = (name, digits) => formatter(new Intl.NumberFormat(undefined, { style: 'unit', unit: name, maximumFractionDigits: digits }))
const [milliseconds, seconds, minutes, hours, days] = ['millisecond', 'second', 'minute', 'hour', 'day'].map(name => unit(name, 0))
const [megabytes, gigabytes] = [unit('megabyte', 0), unit('gigabyte', 1)]

export const number = formatter(new Intl.NumberFormat(undefined, { maximumFractionDigits: 1 }))
export const date = formatter(new Intl.DateTimeFormat(undefined, { dateStyle: 'medium' }))
export const time = formatter(new Intl.DateTimeFormat(undefined, { timeStyle: 'short' }))
export const dateAndTime = formatter(new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium' }))
export const bytes = count => count == null ? '–' : count < 1e9 ? megabytes(count / 1e6) : gigabytes(count / 1e9)

export function duration(ms) {
  const [length, format] = [[86400e3, days], [3600e3, hours], [60e3, minutes], [1e3, seconds]].find(([length]) => ms >= 2 * length) ?? [1, milliseconds]
  return format(Math.max(ms, 0) / length)
}

// The check that every page of every test is worded for the panel.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

const reported = new Set()
process.on('exit', () => {
  if (reported.size) process.exitCode = 1
})

/** checkWording fails the test if a page shows a flag, a field name or a request ID outside details, or marks an untouched field. */
export async function checkWording(context, web) {
  const schema = readFileSync(join(web, 'src/api/schema.d.ts'), 'utf8')
  const fields = new Set(schema.match(/(?<=^ {12}(?:readonly )?)[a-z\d]+(?:_[a-z\d]+)+(?=\??:)/gm))
  await context.exposeFunction('reportWording', (where, what) => {
    if (!reported.has(what)) console.log(`FAULT ${where}: ${what}`)
    reported.add(what)
  })
  await context.addInitScript(observe, [...fields])
}

/** observe runs in the page. */
function observe(names) {
  const pause = 100 // ms between two scans
  const fields = new Set(names)
  const details = 'details:not([open]), details code, [data-details]'
  // Files, logs, and commands that only work on a host. An error has no such exemption.
  const verbatim = 'code, pre, textarea, option, style, noscript, .xterm'
  const seen = new Set()
  const touched = new WeakSet()
  let timer

  function report(what) {
    if (!seen.has(what)) window.reportWording(location.pathname, what)
    seen.add(what)
  }

  function faultIn(text) {
    if (/(^|[\s("])--[a-z]/.test(text)) return 'a flag'
    if (/Request ID [\w-]{20}/.test(text)) return 'a request ID'
    const field = text.match(/(?<![\w/.="-])[a-z\d]+(_[a-z\d]+)+(?![\w/=-]| = )/g)?.find((word) => fields.has(word))
    return field && !text.includes('agent.hcl') && `the field name ${field}`
  }

  function scan() {
    timer = undefined
    const texts = document.createTreeWalker(document, NodeFilter.SHOW_TEXT)
    while (texts.nextNode()) {
      const { data, parentElement: parent } = texts.currentNode
      const inError = () => parent.closest('[role=alert], .toast')
      const fault = faultIn(data) || (/\b[A-Z2-7]{26}\b/.test(data) && inError() && 'a request ID')
      if (!fault || parent.closest(details) || (parent.closest(verbatim) && !inError())) continue
      report(`${fault} is shown outside the details: ${data.trim().slice(0, 300)}`)
    }
    for (const input of document.querySelectorAll('form [aria-invalid=true]')) {
      if (!touched.has(input.closest('form'))) report(`an untouched form shows an error: ${input.parentElement.textContent}`)
    }
  }

  for (const type of ['input', 'change', 'click', 'submit']) {
    addEventListener(type, ({ target }) => touched.add(target.closest?.('form') ?? document), true)
  }
  new MutationObserver(() => (timer ??= setTimeout(scan, pause))).observe(document, { childList: true, characterData: true, subtree: true })
}

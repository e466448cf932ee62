import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { chromium } from 'playwright-core'
import { fc } from '../../support/fast-check.ts'
import { type Answer, type Answers, startSite } from '../../support/visited-site.ts'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { isLeftOut } from '../support/left-out.ts'

/** `URL` stands for the asset's address. */
const TAGS = [
  '<script src="URL"></script>',
  '<SCRIPT defer SRC=URL></SCRIPT>',
  '<script type="module" src=" URL?a=1&amp;b=2 "></script>',
  "<script type='Text/JavaScript' src='URL' src='second.js'></script>",
  '<script nomodule src="URL"></script>',
  '<script type="text/plain" src="URL"></script>',
  '<script data-src="URL"></script>',
  '<link rel="modulepreload" href="URL" onload="mark(this.href)">',
  '<link rel="stylesheet" href="URL">',
  '<link href=URL REL="StyleSheet" type="text/css" />',
  '<link rel="stylesheet" disabled href="URL">',
  '<link rel="stylesheet" type="text/less" href="URL">',
]
const WRAPPERS = [
  'template',
  'noscript',
  'textarea',
  'title',
  'style',
  'iframe',
  'xmp',
  'noframes',
  'svg',
  'table',
  'p',
]

const ASSET = fc.record({
  tag: fc.constantFrom(...TAGS),
  place: fc.oneof(
    fc.constant('TAG'),
    fc.constantFrom('<!-- TAG -->', ...WRAPPERS.map((name) => `<${name}>TAG</${name}>`)),
  ),
  folder: fc.constantFrom('', '/', '../', '//shop.example/base/'),
  answer: fc.constantFrom('content', 'content', 'content', 'redirect', 'fallback', 'missing', 'error'),
  type: fc.constantFrom(
    'text/javascript',
    'application/javascript; charset=utf-8',
    'text/css',
    'text/css',
    'text/plain',
    'text/html',
    'image/png',
    '',
  ),
  forbidsSniffing: fc.boolean(),
})
const PAGE = fc.record({
  doctype: fc.constantFrom('<!DOCTYPE html>', ''),
  base: fc.constantFrom('', '<base href="/base/">', '<base target="_top"><base href="base/"><base href="/other/">'),
  assets: fc.array(ASSET, { minLength: 10, maxLength: 20 }),
})

/** An asset that takes effect sets a CSS variable with its name. */
const MARK =
  "<script>mark = (url) => document.documentElement.style.setProperty('--' + /asset\\d+/.exec(url), 1)</script>"
const nameIn = (text: string): string => /asset\d+/.exec(text)?.[0] ?? ''

test('a visit requests the assets that Chromium requests, and finds the same ones broken', {
  skip: isLeftOut('chromium'),
}, async (t) => {
  const { port, visit } = await startSite(t)
  const args = [
    ...BROWSER_FLAGS,
    '--no-proxy-server',
    // The preload scanner also requests what the page turns out not to use, such as a <link> within <svg>.
    '--blink-settings=doHtmlPreloadScanning=false',
    `--host-resolver-rules=MAP shop.example 127.0.0.1:${port}, MAP * ~NOTFOUND`,
  ]
  const browser = await chromium.launch({ executablePath: chromiumPath(), args })
  t.after(() => browser.close())
  const tab = await browser.newPage()

  for (const { doctype, base, assets } of fc.sample(PAGE, 40)) {
    const requested = new Set<string>()
    const answers: Answers = {}
    let html = doctype + base + MARK
    for (const [index, { tag, place, folder, answer, type, forbidsSniffing }] of assets.entries()) {
      const name = `asset${index}`
      const headers = {
        ...(type && { 'content-type': type }),
        ...(forbidsSniffing && { 'x-content-type-options': 'nosniff' }),
      }
      const body = /stylesheet/i.test(tag) ? `:root { --${name}: 1 }` : `mark('${name}')`
      const choices: Record<typeof answer, Answer> = {
        content: [200, headers, body],
        redirect: [302, { location: `/moved/${name}` }],
        fallback: [200, { 'content-type': 'text/html' }, '<!doctype html><p>App'],
        missing: [404, headers, body],
        error: [500, headers, body],
      }
      const [status, sent, content] = choices[answer]
      html += `\n${place.replace('TAG', tag.replace('URL', folder + name))}`
      answers[`/moved/${name}`] = choices.content
      for (const path of [`/${name}`, `/base/${name}`])
        answers[path] = ({ url = '' }, response) => {
          requested.add(url)
          response.writeHead(status, sent).end(content)
        }
    }

    const { brokenAssets } = await visit({ ...answers, '/': [200, { 'content-type': 'text/html' }, html] })
    const ours = { requested: [...requested].sort(), broken: brokenAssets.map(({ text }) => nameIn(text)).sort() }
    requested.clear()

    // The load event does not wait for preloaded modules.
    await tab.goto('http://shop.example/', { waitUntil: 'networkidle' })
    const names = JSON.stringify([...requested].map(nameIn).sort())
    const broken = await tab.evaluate(
      `${names}.filter((name) => !getComputedStyle(document.documentElement).getPropertyValue('--' + name))`,
    )
    const theirs = { requested: [...requested].sort(), broken }
    assert.deepEqual(
      ours,
      theirs,
      JSON.stringify({
        ours,
        theirs,
        doctype,
        base,
        assets: assets.map((each, index) => [index, ...Object.values(each)].join(' ')),
      }),
    )
  }
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { pageResult } from '../../../../src/runtime/host/pages/page-result.ts'
import { visitOf } from '../../../support/visited-site.ts'

const PAGE = { url: 'shop.example/', host: 'shop.example', hostname: 'shop.example', path: '/', isListed: false }

const resultOf = (status: number, body: string, ...lines: string[]) =>
  pageResult(PAGE, visitOf({ status, body, contentType: 'text/html' }), {
    lines,
    mask: (text) => text,
    before: { status: 200 },
  })

test('403 fails only if the framework says that it has blocked this host', () => {
  const rails = '[ActionDispatch::HostAuthorization::DefaultResponseApp] Blocked hosts:'
  assert.equal(resultOf(403, '', `${rails} shop.example`).verdict, 'fails')
  assert.equal(resultOf(403, 'Blocked request. This host ("shop.example") is not allowed.').verdict, 'fails')
  assert.equal(resultOf(403, '', `${rails} 127.0.0.1`).verdict, 'warning')
  assert.equal(resultOf(403, 'Sign in to the host shop.example').verdict, 'warning')
})

test("Django's own error pages are explained if it has logged nothing", () => {
  const page = '<title>Server Error (500)</title>'
  assert.match(resultOf(500, page).text, /logged no error\. To make Django log it/)
  assert.match(resultOf(400, '<title>Bad Request (400)</title>').text, /ALLOWED_HOSTS/)
  assert.doesNotMatch(resultOf(500, page, "KeyError: 'cart'").text, /Django/)
  assert.doesNotMatch(resultOf(500, '<title>500 Internal Server Error</title>').text, /Django/)
})

import { execFileSync } from 'node:child_process'
import type { Page } from 'playwright-core'
import './own-network.ts'

/** Flags for running headless in a container, without background network traffic. */
export const BROWSER_FLAGS = [
  '--no-sandbox',
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
]

/** Returns the path of the installed browser. */
export function chromiumPath(): string {
  return execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim()
}

/** Opens a tab of the project that the dashboard shows. */
export function openTab(page: Page, name: string): Promise<void> {
  return page.getByRole('navigation', { name: 'Project tabs' }).getByRole('link', { name }).click()
}

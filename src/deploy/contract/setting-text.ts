/** Returns a setting as the user has to write it. A value is one word, or the name and value of an entry. */
export type SettingText = (key: string, value?: string | readonly [name: string, value: string]) => string

const FLAGS: Readonly<Record<string, string>> = { hosts: 'host', secrets: 'secret' }

/** `--label node=w1` */
export const asFlag: SettingText = (key, value) =>
  `--${FLAGS[key] ?? key}${value === undefined ? '' : ` ${[value].flat().join('=')}`}`

/** `"label: { node: w1 }"`, for `p2p.yaml` */
export const asFileKey: SettingText = (key, value) =>
  `"${key}${value === undefined ? '' : `: ${typeof value === 'string' ? value : `{ ${value.join(': ')} }`}`}"`

/** A service, as far as the wording of advice depends on it. */
export interface Worded {
  deployment: { project?: string | undefined }
  manifest?: { container?: { compose?: unknown } | undefined } | undefined
}

/** Whether a service comes from `p2p.yaml`, whose users pass no flags and usually have no `manifest.json`. */
export function isFromFile({ deployment, manifest }: Worded): boolean {
  return deployment.project !== undefined && !manifest?.container?.compose
}

export function settingTextOf(service: Worded): SettingText {
  return isFromFile(service) ? asFileKey : asFlag
}

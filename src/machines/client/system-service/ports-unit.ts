/* The systemd unit that keeps the nftables table of base/net/port-table.ts installed. */
import { existsSync, readFileSync, rmSync } from 'node:fs'
import {
  PORT_TABLE,
  PORT_TABLE_COMMANDS,
  REDIRECT_COMMANDS,
  RESET_HALF_OPEN_SCRIPT,
} from '../../../base/net/port-table.ts'
import { runTool, tryTool } from '../../../client/run-tool.ts'
import { SERVICE_NAME } from './systemd-unit.ts'
import { writeDurably } from './write-durably.ts'
import { enableAndRestart } from './systemd.ts'

const UNIT = `${SERVICE_NAME}-ports.service`
export const PORTS_UNIT_FILE = `/etc/systemd/system/${UNIT}`

const INSTALL = 'nft "$$RULES" && nft "$$REDIRECTS" && eval "$$RESET_HALF_OPEN"'

/**
 * It is a unit of its own, so that adding it restarts neither the node nor its programs. It runs no file that the node's user can write.
 * The commands are in a variable, because systemd would split a command line at their semicolons.
 */
const PORTS_UNIT = `[Unit]
Description=P2P Core firewall rule that closes programs' ports
# nftables.service begins by removing all rules.
After=nftables.service
Before=${SERVICE_NAME}.service

[Service]
Environment="RULES=${PORT_TABLE_COMMANDS.join('; ')}"
Environment="REDIRECTS=${REDIRECT_COMMANDS.join('; ')}"
Environment=${JSON.stringify(`RESET_HALF_OPEN=${RESET_HALF_OPEN_SCRIPT}`)}
# If this fails, the node still starts, and reports the ports that are open.
ExecStartPre=-/bin/sh -c '${INSTALL}'
# Puts the table back after "nft flush ruleset", and installs it once the machine has nftables.
ExecStart=/bin/sh -c 'while sleep 3; do nft list chain ${PORT_TABLE} input | grep -q reject || { ${INSTALL}; }; done 2>/dev/null'
ExecStop=-/bin/sh -c 'nft delete table ${PORT_TABLE}'
Restart=always
CapabilityBoundingSet=CAP_NET_ADMIN
NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=yes

[Install]
WantedBy=multi-user.target ${SERVICE_NAME}.service
`

/** Whether the machine has this release's unit, and runs it. */
export function hasPortsUnit(): boolean {
  const isCurrent = existsSync(PORTS_UNIT_FILE) && readFileSync(PORTS_UNIT_FILE, 'utf8') === PORTS_UNIT
  return isCurrent && ['is-enabled', 'is-active'].every((check) => tryTool('systemctl', [check, UNIT]).code === 0)
}

/** Installs and starts the unit. One that runs already is left alone, because a restart would open the ports for a moment. */
export function installPortsUnit(): void {
  if (hasPortsUnit()) return

  writeDurably(PORTS_UNIT_FILE, PORTS_UNIT, 0o644)
  enableAndRestart(UNIT)
}

/** Removes the unit and its table. */
export function removePortsUnit(): void {
  if (!existsSync(PORTS_UNIT_FILE)) return

  runTool('systemctl', ['disable', '--quiet', '--now', UNIT])
  rmSync(PORTS_UNIT_FILE)
  runTool('systemctl', ['daemon-reload'])
}

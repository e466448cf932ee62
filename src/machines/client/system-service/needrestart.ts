import { SERVICE_NAME } from './systemd-unit.ts'

/** The file that `p2p service install` writes. The Debian package has its own, so that neither changes or removes the other's. */
export const NEEDRESTART_FILE = `/etc/needrestart/conf.d/${SERVICE_NAME}-service.conf`

/** After every apt run, Ubuntu's needrestart restarts the units whose processes use a replaced executable or library. */
export const NEEDRESTART_OVERRIDE = `# Restarting ${SERVICE_NAME}.service stops every program and container of the node, so needrestart must leave that to you.
$nrconf{override_rc}{qr(^${SERVICE_NAME}\\.service$)} = 0;
`

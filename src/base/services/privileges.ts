/** The grants that give a container power over its node, as `--grant` takes them. Only an admin can give them. */
export const PRIVILEGE =
  /^(privileged|unconfined|engineSocket|gpu|host(Network|Pid|Ipc|Uts|Cgroup|Users)|cap=[A-Z_]{1,32}|device=\/dev\/[^\s,]{1,255}|(runtime|network)=\w[\w.-]{0,127}|subnet=[\d.]{7,15}\/\d\d?)$/
export const PRIVILEGES_MAX = 64
export const PRIVILEGE_RULE =
  'privileged, unconfined, engineSocket, gpu, hostNetwork, hostPid, hostIpc, hostUts, hostCgroup, hostUsers, cap=NAME, device=/dev/NAME, runtime=NAME, network=NAME or subnet=CIDR'

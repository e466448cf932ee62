<?php
$wgSitename = 'Wiki';
$wgServer = getenv('SITE_URL');
$wgScriptPath = '';
$wgDBserver = getenv('DB_SERVER');
$wgDBname = getenv('DB_NAME');
$wgDBuser = getenv('DB_USER');
$wgDBpassword = getenv('DB_PASSWORD');
$wgSecretKey = getenv('SECRET_KEY');
$wgEnableUploads = true;
// MediaWiki counts failed logins in this cache, and allows any number without one. Sessions must survive a restart, so they use the database.
$wgMainCacheType = CACHE_ACCEL;
$wgSessionCacheType = CACHE_DB;
// Requests arrive from the node's private address. Trust its X-Forwarded-For, or one visitor's failed logins would lock the account for everyone.
$wgCdnServersNoPurge = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16'];
// Everyone may read. Only the accounts that the admin creates may edit.
$wgGroupPermissions['*']['createaccount'] = false;
$wgGroupPermissions['*']['edit'] = false;
wfLoadSkin('Vector');

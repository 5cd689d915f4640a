# PHP-FPM with pdo_mysql, which the official php:fpm lacks. Of the published image's extensions these are missing here:
# curl, pdo_pgsql, pdo_sqlite, redis, sqlite3. mysqli is missing there too.
from: debian
packages: [php8.4-fpm, php8.4-mbstring, php8.4-mysql, php8.4-xml, php8.4-zip]
directories: {/var/www/html: www-data}
links:
  /usr/sbin/php-fpm8.4: [/usr/local/sbin/php-fpm]
  /usr/bin/php8.4: [/usr/local/bin/php]
  /usr/local/etc/php-fpm.conf: [/etc/php/8.4/fpm/php-fpm.conf]
  /usr/local/etc/php/conf.d: [/etc/php/8.4/fpm/conf.d, /etc/php/8.4/cli/conf.d]
env:
  PHP_DATE_TIMEZONE: UTC
  PHP_DISPLAY_ERRORS: 'Off'
  PHP_ERROR_LOG: /dev/stderr
  PHP_FPM_PM_CONTROL: dynamic
  PHP_FPM_PM_MAX_CHILDREN: '20'
  PHP_FPM_PM_MAX_SPARE_SERVERS: '3'
  PHP_FPM_PM_MIN_SPARE_SERVERS: '1'
  PHP_FPM_PM_START_SERVERS: '2'
  PHP_MAX_EXECUTION_TIME: '99'
  PHP_MEMORY_LIMIT: 256M
  PHP_OPCACHE_ENABLE: '0'
  PHP_POST_MAX_SIZE: 100M
  PHP_UPLOAD_MAX_FILE_SIZE: 100M
cmd: [php-fpm]
ports: ['9000']
user: www-data
workdir: /var/www/html
stop_signal: SIGQUIT
healthcheck: {test: [CMD-SHELL, php-fpm-healthcheck || exit 1], interval: 5, timeout: 3}

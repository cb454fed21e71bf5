# Writes the page once, with who answers, then serves it.
test -s /run/secrets/password || exit 1
mkdir -p /www
echo "release 1, answered by web.$TASK on $NODE" > /www/index.html
exec httpd -f -p 80 -h /www

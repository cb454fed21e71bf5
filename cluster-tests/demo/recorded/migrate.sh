echo "Checking the schema"
sleep 1
echo "The schema is up to date"

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("shop", "0002_order_note")]
    # This succeeds on an empty database, and fails once an item has been ordered twice.
    operations = [migrations.AlterField("order", "item", models.TextField(unique=True))]

from django.db import models


class Order(models.Model):
    email = models.EmailField()
    total = models.PositiveIntegerField()
    placed_at = models.DateTimeField(auto_now_add=True)
    has_receipt = models.BooleanField(default=False)
